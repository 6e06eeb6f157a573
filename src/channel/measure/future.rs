//! The future of [`Served::measure_cpu`](crate::Served::measure_cpu).

use super::work::CpuMeasurement;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

pin_project_lite::pin_project! {
    /// A future whose polls are charged to a bundle. An `async` block would store the inner future
    /// twice: once as it is captured, and once as it is pinned.
    pub(crate) struct MeasuredFuture<F> {
        #[pin]
        work: Option<F>,
        measurement: Option<CpuMeasurement>,
    }
}

impl<F> MeasuredFuture<F> {
    /// Wraps `work`. Without a measurement, the future only passes its polls on.
    pub(crate) const fn new(work: F, measurement: Option<CpuMeasurement>) -> Self {
        Self {
            work: Some(work),
            measurement,
        }
    }
}

impl<F: Future> Future for MeasuredFuture<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let mut this = self.project();
        let work = this.work.as_mut().as_pin_mut();
        let work = work.expect("a future must not be polled after it has completed");
        let output = ready!(match this.measurement {
            Some(measurement) => measurement.run(|| work.poll(context)),
            None => work.poll(context),
        });
        // The caller may keep this future, so both parts are dropped now. The work can hold a
        // `Served`, which would delay `release`.
        if let Some(mut measurement) = this.measurement.take() {
            measurement.finish();
        }
        this.work.set(None);
        Poll::Ready(output)
    }
}
