//! Runs the rounds of the balancer on the active controller: asks the brokers for their sizes, plans on the loader's thread, and
//! lets the controller decide. A balancer that is off and has no run sets no timer and sends nothing.

mod log_dirs;

use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_broker_context::gather::Gather;
use andiron_metadata::balance::settings::Settings;
use andiron_metadata::balance::{self, Obstacle, Peaks, Round};
use andiron_metadata::config::Effective;
use andiron_metadata::controller::Request;
use andiron_metadata::image::Image;
use parking_lot::Mutex;

use super::{Driver, NEVER, Quorum};

/// During a run, the delay from a change of the metadata to the next round.
const PAUSE_MS: i64 = 100;

/// During a run, the time between two rounds without such a change.
const RETRY_MS: i64 = 2_000;

#[derive(Default)]
pub(super) struct Balancer {
    is_in_round: bool,
    /// `None` unless this node is the active controller.
    schedule: Option<Schedule>,
    peaks: Arc<Mutex<Peaks>>,
}

struct Schedule {
    image: Image,
    settings: Settings,
    next_round: i64,
}

impl Balancer {
    pub(super) fn next_deadline(&self) -> i64 {
        self.schedule.as_ref().filter(|_| !self.is_in_round).map_or(NEVER, |schedule| schedule.next_round)
    }

    fn observe(&mut self, quorum: &Quorum, image: &Image, now: i64) {
        if self.schedule.as_ref().is_some_and(|schedule| schedule.image.offset() == image.offset()) {
            return;
        }
        let settings = Settings::read(&Effective::new(&quorum.config().settings, image));
        // A change of the brokers starts the interval again, so that several new ones are filled by one plan.
        let earlier = self.schedule.take().filter(|schedule| schedule.image.has_same_brokers(image));
        let next_round = earlier.map_or(NEVER, |schedule| schedule.next_round).min(due_at(&settings, PAUSE_MS, now));
        self.schedule = Some(Schedule { image: image.clone(), settings, next_round });
    }
}

fn due_at(settings: &Settings, busy_delay_ms: i64, now: i64) -> i64 {
    if settings.is_busy() {
        now + busy_delay_ms
    } else if settings.is_enabled {
        now.saturating_add(settings.interval_ms.max(PAUSE_MS))
    } else {
        NEVER
    }
}

impl Driver {
    pub(super) fn poll_balancer(&mut self, quorum: &Quorum) {
        if self.controller.is_none() {
            self.balancer.schedule = None;
            return;
        }
        self.balancer.observe(quorum, self.loader.image(), self.now);
        let is_due = self.balancer.next_deadline() <= self.now;
        let Some(schedule) = self.balancer.schedule.as_mut().filter(|_| is_due) else { return };

        let settings = schedule.settings.clone();
        schedule.next_round = due_at(&settings, RETRY_MS, self.now);
        self.balancer.is_in_round = true;
        if balance::needs_plan(&schedule.image, &settings) {
            plan(quorum, &schedule.image, settings, Arc::clone(&self.balancer.peaks), self.now);
        } else {
            // The others show in the metrics of partitions.
            if let Some(obstacle @ Obstacle::NoRack(_)) = balance::rack_obstacle(&schedule.image, &settings) {
                self.warn_rarely(format_args!("the balancer is paused: {obstacle}"));
            }
            self.end_round(quorum, Round { settings, plan: None });
        }
    }

    fn end_round(&mut self, quorum: &Quorum, round: Round) {
        if let Some(Err(obstacle)) = &round.plan {
            self.warn_rarely(format_args!("the balancer is paused: {obstacle}"));
        }
        let weak = quorum.weak();
        let decided = move |_| {
            if let Some(quorum) = weak.upgrade() {
                quorum.post(|driver, _| driver.balancer.is_in_round = false);
            }
        };
        self.call_own_controller(quorum, Request::Balance(Box::new(round)), Box::new(decided));
    }
}

fn plan(quorum: &Quorum, image: &Image, settings: Settings, peaks: Arc<Mutex<Peaks>>, now: i64) {
    let weak = quorum.weak();
    let planned_image = image.clone();
    let gather = Gather::new(image.live_brokers().count(), move |reports: Vec<Result<log_dirs::Report, Obstacle>>| {
        let Some(quorum) = weak.upgrade() else { return };
        // The plan of a large cluster must not delay heartbeats.
        quorum.load_in_background(Box::new(move || {
            let Some(quorum) = weak.upgrade() else { return };
            let config = &quorum.config().settings;
            let plan = log_dirs::usage(reports)
                .map(|usage| balance::next_moves(&planned_image, config, &settings, &usage, &mut peaks.lock(), now));
            quorum.post(move |driver, quorum| driver.end_round(quorum, Round { settings, plan: Some(plan) }));
        }));
    });

    for (slot, broker) in image.live_brokers().enumerate() {
        let gather = gather.clone();
        log_dirs::ask(quorum, image, broker, Box::new(move |report| gather.put(slot, report)));
    }
}
