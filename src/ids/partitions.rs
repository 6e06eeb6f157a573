//! Partitions 0 to n-1, as bundles that never split or merge.

use super::{BundleId, Cuts, Error, KeyRange, Namespace};

/// The suffix that marks a namespace of fixed partitions. It is part of the name, so that all
/// brokers and tools know not to split or merge its bundles, without any setting. Stored; keep
/// stable.
const SUFFIX: &str = "~fixed";

/// The separator between a job's name and the index, in the namespace of a job's partition. Stored;
/// keep stable.
const JOB: &str = "~job-";

/// The maximum number of partitions in a namespace.
pub(crate) const PARTITIONS_MAX: u32 = 65_536;

/// A fixed number of partitions, one bundle each.
///
/// Their namespace is the given name followed by `~fixed`. Bundles of such a namespace are
/// balanced like any other, but never split or merged. Create it with
/// [`Channel::ensure_partitions`](crate::Channel::ensure_partitions).
///
/// # Examples
///
/// ```
/// use deedbook::{Channel, Cluster, Partitions, Route};
/// use std::time::Duration;
///
/// let timeout = Duration::from_secs(10);
/// let broker = Channel::join(Cluster::memory(), "broker-1:8080".parse()?).start()?;
/// assert!(broker.wait_ready(timeout));
/// let partitions = Partitions::new("acme/orders", 12)?;
/// broker.ensure_partitions(&partitions).wait_result()?;
///
/// let key = partitions.key(7).expect("there are 12");
/// let route = broker.route_key_within(partitions.namespace(), key, timeout).wait();
/// let Route::Here(served) = route else { unreachable!("there is one broker") };
/// assert_eq!(partitions.index(served.bundle()), Some(7)); // hooks ask this too
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Partitions {
    namespace: Namespace,
    count: u32,
}

impl Namespace {
    /// Returns whether the namespace consists of fixed [`Partitions`].
    pub(crate) fn is_fixed(&self) -> bool {
        self.as_str().ends_with(SUFFIX)
    }

    /// Returns the namespace of partition `index`, taking `self` as the name of a job.
    pub(crate) fn job_partition(&self, index: u32) -> Result<Self, Error> {
        Self::new(format!("{self}{JOB}{index}{SUFFIX}"))
    }

    /// Returns the job's name and the partition's index, if this is the namespace of a job's
    /// partition.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn job(&self) -> Option<(&str, u32)> {
        parse_job_partition(self.as_str().strip_suffix(SUFFIX)?)
    }

    /// The name of the job, if this is the namespace of its partition.
    #[inline]
    pub(crate) fn job_name(&self) -> Option<Self> {
        let (job, _) = self.job()?;
        Self::new(job).ok()
    }

    /// Returns the name by which placement constraints refer to all partitions of this namespace's
    /// job, or `None` if this is not a job's partition. It differs from the job's name, because an
    /// ordinary namespace may have that name too.
    #[doc(hidden)]
    #[must_use]
    pub fn job_key(&self) -> Option<Self> {
        let (job, _) = self.job()?;
        Self::new(format!("{job}~job")).ok()
    }
}

/// Splits a name of the form `JOB~job-INDEX` into the job and the index. Not inlined, so that the
/// check for all other namespaces stays small.
#[inline(never)]
fn parse_job_partition(name: &str) -> Option<(&str, u32)> {
    let (job, index) = name.rsplit_once(JOB)?;
    Some((job, index.parse().ok()?))
}

impl Partitions {
    /// Creates `count` partitions under a name of the form `tenant/namespace`.
    ///
    /// # Errors
    ///
    /// [`Error`] if the name is invalid, or `count` is not between 1 and 65,536.
    pub fn new(name: &str, count: u32) -> Result<Self, Error> {
        if !(1..=PARTITIONS_MAX).contains(&count) {
            return Err(Error::Form {
                what: "number of partitions",
                text: count.to_string(),
                expected: "a number from 1 to 65536",
            });
        }
        let namespace = Namespace::new(format!("{}{SUFFIX}", Namespace::new(name)?))?;
        Ok(Self { namespace, count })
    }

    /// Returns the namespace of the partitions, including its `~fixed` suffix. Use it for routing.
    #[must_use]
    pub const fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    /// The number of partitions.
    #[must_use]
    pub const fn count(&self) -> u32 {
        self.count
    }

    /// Returns a key that routes to a partition, or `None` if there is no such partition.
    #[must_use]
    pub fn key(&self, index: u32) -> Option<u32> {
        u32::try_from((u64::from(index) << 32) / u64::from(self.count)).ok()
    }

    /// Returns the bundle of a partition, or `None` if there is no such partition.
    #[must_use]
    pub fn bundle(&self, index: u32) -> Option<BundleId> {
        let lower = self.key(index)?;
        let upper = self.key(index + 1).unwrap_or(u32::MAX);
        let range = KeyRange::new(lower, upper).ok()?;
        Some(BundleId::new(self.namespace.clone(), range))
    }

    /// Returns the partition index of a bundle, or `None` if it is not one of these partitions.
    #[must_use]
    pub fn index(&self, bundle: &BundleId) -> Option<u32> {
        // Lower bounds are rounded down, so `key * count >> 32` would be one too low for most.
        let scaled = (u64::from(bundle.range().lower()) + 1) * u64::from(self.count) - 1;
        let index = u32::try_from(scaled >> 32).ok()?;
        (self.bundle(index)? == *bundle).then_some(index)
    }

    pub(crate) fn cuts(&self) -> Option<Cuts> {
        Cuts::even(KeyRange::FULL, self.count)
    }
}
