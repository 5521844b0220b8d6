//! Notifications of hand-overs. They use their own connection, and may be lost, late, or from an old
//! connection. A connection may be dead for seconds before the client notices, as behind a firewall that drops
//! it silently.
//!
//! After a failover, a connection may stay open at the old primary. Replication or the cluster bus then delivers the new
//! primary's messages, although that server counts no listener.

use leasehold_proto::engine::Notification;

use super::engines::EngineId;
use super::{Event, World};
use crate::plan::Direction;
use crate::time::{At, NS_PER_MS};

/// The longest that a client takes to notice a dead connection.
const DEAF_MS_MAX: u64 = 6_000;

/// The connection for an endpoint's notifications to a host. Each new connection has a new number.
#[derive(Clone, Copy, Default)]
pub(super) struct Subscription {
    number: u64,
    up: bool,
    /// Whether the connection is dead, and the host has not noticed.
    is_deaf: bool,
    /// When the last notification arrives. Later ones arrive after it.
    newest_at: At,
}

impl World<'_> {
    /// Starts to listen on all endpoints of an engine.
    pub(super) fn listen(&mut self, host: usize, set: EngineId) {
        self.hosts[host].subscriptions.resize(self.servers.len(), Subscription::default());
        for endpoint in self.hosts[host].engines.servers(set).to_vec() {
            self.subscribe(host, endpoint, 0);
        }
    }

    /// Schedules an attempt to subscribe.
    fn subscribe(&mut self, host: usize, endpoint: usize, after_ms: u64) {
        let number = self.next_serial();
        let subscription = Subscription { number, newest_at: self.now, ..Subscription::default() };
        self.hosts[host].subscriptions[endpoint] = subscription;
        let after_ns = after_ms * NS_PER_MS + self.plan.network.delay_us_min * 2_000;
        self.queue.plan(self.now.plus_ns(after_ns), Event::Subscribe { host, endpoint, number });
    }

    fn subscription(&self, host: usize, endpoint: usize) -> Subscription {
        self.hosts[host].subscriptions.get(endpoint).copied().unwrap_or_default()
    }

    pub(super) fn handle_subscribe(&mut self, host: usize, endpoint: usize, number: u64) {
        if self.subscription(host, endpoint).number != number {
            return;
        }
        if !self.servers[endpoint].is_well() || self.is_cut_off(host, endpoint) {
            let reconnect_ms = self.plan.network.reconnect_ms.max(5);
            self.subscribe(host, endpoint, reconnect_ms);
            return;
        }
        let client = self.hosts[host].client;
        self.servers[endpoint].on_primary_of(host, |server| server.listen(client));
        self.hosts[host].subscriptions[endpoint].up = true;
        self.notify(host, endpoint, Notification::Connected);
    }

    /// Breaks a subscription. Notifications are lost until the next one.
    pub(super) fn break_subscription(&mut self, host: usize, endpoint: usize) {
        let Subscription { up: true, number, .. } = self.subscription(host, endpoint) else { return };
        let client = self.hosts[host].client;
        // Half of the time, the server does not notice, and keeps sending to the old connection.
        if self.hosts[host].dice.percent(50) {
            self.servers[endpoint].on_primary_of(host, |server| server.stop_listening(client));
        }
        // Taken from the number, so that the host's other random draws stay the same.
        let is_deaf = number % 4 == 0;
        let deaf_ms = if is_deaf { number * 997 % DEAF_MS_MAX } else { 0 };
        let at = self.now.plus_ns(deaf_ms * NS_PER_MS + self.plan.network.delay_us_min * 1_000);
        let notification = Box::new(Notification::Disconnected);
        self.queue.plan(at, Event::Notify { host, endpoint, number, notification });
        let subscription = &mut self.hosts[host].subscriptions[endpoint];
        subscription.up = false;
        subscription.is_deaf = is_deaf;
    }

    /// Leaves half of the subscriptions at a primary that was replaced, and breaks the others.
    pub(super) fn strand_subscription(&mut self, host: usize, endpoint: usize) {
        if self.subscription(host, endpoint).up && self.hosts[host].dice.percent(50) {
            self.note(|_| format!("host {host}: still listens at the old primary of {endpoint}"));
            self.counts.stranded += 1;
            self.servers[endpoint].listen_elsewhere(self.hosts[host].client);
        } else {
            self.break_subscription(host, endpoint);
        }
    }

    /// Whether a host has a dead connection without knowing it.
    pub(super) fn is_deaf(&self, host: usize) -> bool {
        self.hosts[host].subscriptions.iter().any(|subscription| subscription.is_deaf)
    }

    /// Ends the subscriptions of a process that died.
    pub(super) fn lose_subscriptions(&mut self, host: usize) {
        self.hosts[host].subscriptions.clear();
        let client = self.hosts[host].client;
        for endpoint in self.hosts[host].engines.all_servers() {
            self.servers[endpoint].on_primary_of(host, |server| server.stop_listening(client));
        }
    }

    /// Sends an endpoint's pending notifications.
    pub(super) fn tell_hand_overs(&mut self, endpoint: usize) {
        while let Some((client, notification)) = self.servers[endpoint].poll_notification() {
            let is_hand_over = matches!(notification, Notification::HandOver(_));
            *(if is_hand_over { &mut self.counts.hand_overs } else { &mut self.counts.reminders }) += 1;
            self.use_core_for_notification();
            for host in 0..self.hosts.len() {
                if self.hosts[host].client == client && self.hosts[host].dead == 0 {
                    self.notify(host, endpoint, notification.clone());
                }
            }
        }
        if let Some(what) = self.servers[endpoint].take_finding() {
            let what = format!("endpoint {endpoint} {what}");
            self.checker.violation(crate::checker::Rule::FalseHandOver, self.now, what);
        }
    }

    /// Sends a notification to a host. One connection keeps its order, and notifications without a listener
    /// are lost.
    fn notify(&mut self, host: usize, endpoint: usize, notification: Notification) {
        let delay_ns = self.delay_ns(host, endpoint, Direction::Replies);
        let held = self.partition(host, endpoint, Direction::Replies);
        let noise = self.noise;
        let lose_ppm = self.plan.network.lose_reply_ppm;
        let is_word = matches!(notification, Notification::HandOver(_));
        let is_lost =
            noise && self.hosts[host].dice.chance(lose_ppm) && notification != Notification::Connected;
        let Subscription { number, up, newest_at, .. } = self.subscription(host, endpoint);
        if is_lost || !up || held == Some(None) {
            self.counts.hand_overs_lost += u64::from(is_word);
            return;
        }
        let at = held.flatten().unwrap_or(self.now).plus_ns(delay_ns).max(newest_at.plus_ns(1));
        self.hosts[host].subscriptions[endpoint].newest_at = at;
        let notification = Box::new(notification);
        self.queue.plan(at, Event::Notify { host, endpoint, number, notification });
    }

    pub(super) fn handle_notification(
        &mut self,
        host: usize,
        endpoint: usize,
        number: u64,
        mut notification: Notification,
    ) {
        match &mut notification {
            // A notification read before the connection broke may be handled afterwards.
            Notification::HandOver(word) => {
                if let Some(mutation) = self.options.mutation {
                    self.change_hand_over(mutation, host, word);
                }
                self.note(|_| format!("host {host} hears from {endpoint}: {notification:?}"));
            }
            Notification::Reminder(_) => {
                self.note(|_| format!("host {host} hears from {endpoint}: {notification:?}"));
            }
            _ if self.subscription(host, endpoint).number != number => return,
            Notification::Disconnected => {
                let reconnect_ms = self.plan.network.reconnect_ms;
                self.subscribe(host, endpoint, reconnect_ms);
            }
            Notification::Connected => {}
        }
        self.tell_notification(host, endpoint, notification);
    }
}
