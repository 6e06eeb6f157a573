//! Macros that generate a strategy's constructor, and its rounds in safe and reference mode.

/// Generates the constructor of a strategy and the access to its settings.
macro_rules! with_settings {
    ($shedder:ident) => {
        impl $shedder {
            /// Creates the strategy, without memory of earlier rounds.
            ///
            /// # Errors
            ///
            /// [`Error::OutOfRange`](crate::planner::Error::OutOfRange) if a setting is out of
            /// range.
            pub fn new(config: Config) -> Result<Self, $crate::planner::Error> {
                config.check()?;
                Ok(Self {
                    config,
                    ..Self::default()
                })
            }

            /// Returns the strategy's settings.
            #[must_use]
            pub const fn config(&self) -> &Config {
                &self.config
            }
        }
    };
}

/// Generates everything that strategies with two modes have in common, [`Shedder`] included.
///
/// The strategy itself provides `decide_safely`, which plans moves with destinations, and
/// `decide_like_reference`, which sheds without destinations. The second argument gives its
/// `Scoring`.
///
/// [`Shedder`]: crate::planner::Shedder
macro_rules! two_modes {
    ($shedder:ident as $variant:ident, $config:pat => $scoring:expr) => {
        $crate::planner::strategies::two_modes::with_settings!($shedder);

        impl $crate::planner::Shedder for $shedder {
            fn plan(
                &mut self,
                load: &$crate::planner::ClusterLoad,
                constraints: &$crate::planner::Constraints,
            ) -> $crate::planner::Plan {
                self.plan_with(load, constraints, &$crate::planner::Context::default())
            }

            fn plan_with(
                &mut self,
                load: &$crate::planner::ClusterLoad,
                constraints: &$crate::planner::Constraints,
                context: &$crate::planner::Context,
            ) -> $crate::planner::Plan {
                use $crate::planner::common::metric_load::MetricLoad;
                use $crate::planner::common::model::LastingLoad;
                use $crate::planner::common::{draft::Draft, rebalancer::Rebalancer};
                use $crate::planner::{Mode, Strategy, score};
                let $config = &self.config;
                let scoring = $scoring;
                let weights = scoring.weights;
                match self.config.mode {
                    Mode::Safe => {
                        // By its definition, `uniform` evens out traffic.
                        let by_cpu = MetricLoad::of_cpu(load, &context.profiles)
                            .filter(|_| !matches!(Strategy::$variant, Strategy::Uniform));
                        let planned = by_cpu.as_ref().map_or(load, |by_cpu| &by_cpu.load);
                        let unsettled = self.unreported.unsettled(planned);
                        let mut lasting =
                            LastingLoad::observe(&mut self.estimator, planned, weights, context);
                        lasting.limit_points = scoring.limit_points;
                        let mut rebalancer =
                            Rebalancer::new(&lasting, constraints, weights, &unsettled);
                        rebalancer.draft.explained = self.config.explain_bundles;
                        self.decide_safely(&mut rebalancer);
                        let mut plan = rebalancer.finish();
                        lasting.restore_reported(&mut plan);
                        self.unreported.add(&plan.moves);
                        if let Some(by_cpu) = &by_cpu {
                            by_cpu.restore(&mut plan, load);
                        }
                        plan
                    }
                    Mode::Reference => {
                        let mut draft = Draft::new(load, constraints, |report| {
                            score(report, weights, Mode::Reference)
                        });
                        draft.explained = self.config.explain_bundles;
                        self.decide_like_reference(&mut draft);
                        draft.finish()
                    }
                }
            }

            fn settings_json(&self) -> Option<String> {
                let strategy = $crate::planner::Strategy::$variant;
                $crate::planner::shedder::to_json(strategy, &self.config)
            }

            fn noise(&self) -> f64 {
                self.estimator.noise()
            }

            fn default_placement(&self) -> Box<dyn $crate::planner::Placement> {
                let $config = &self.config;
                Box::new($crate::planner::placement::ByLoad::new($scoring))
            }

            fn is_reference(&self) -> bool {
                self.config.mode == $crate::planner::Mode::Reference
            }
        }
    };
}

pub(crate) use {two_modes, with_settings};
