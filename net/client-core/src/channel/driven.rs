//! Gives each kind of client the same methods for its I/O driver. They all lead into `drive`.

/// Implements [`crate::Driven`] for an owner.
macro_rules! driven {
    ($type:ty => $event:ty) => {
        impl $crate::Driven for $type {
            type Event = $event;
            fn allow_side_links(&mut self, allowed: $crate::SideLinks) {
                self.channel_mut().allow_side_links(allowed);
            }
            fn handle(&mut self, now: Time, input: $crate::Input<'_>) {
                drive::handle(self, now, input);
            }
            fn show_token(&mut self, token: &[u8]) {
                self.channel_mut().token = token.to_vec();
            }
            fn queued(&mut self, now: Time, link: $crate::LinkId) {
                drive::queued(self, now, link);
            }
            fn secured(&mut self, now: Time, link: $crate::LinkId) {
                drive::secured(self, now, link);
            }
            fn reconnect(&mut self, now: Time, link: $crate::LinkId) {
                drive::reconnect(self, now, link);
            }
            fn next_deadline(&self) -> Time {
                self.channel().deadline().min(self.next_timer())
            }
            fn role(&self, link: $crate::LinkId) -> Option<$crate::LinkRole> {
                self.channel().role(link)
            }
            fn relay(&self, link: $crate::LinkId) -> Option<&$crate::Relay> {
                self.channel().relay(link)
            }
            fn layout(&self) -> Option<$crate::Layout> {
                self.channel().cluster.layout()
            }
            fn learned(&self) -> $crate::Learned {
                self.channel().cluster.learned()
            }
            fn learned_version(&self) -> u64 {
                self.channel().cluster.learned_version
            }
            fn learn(&mut self, learned: &$crate::Learned) {
                self.channel_mut().cluster.take_learned(learned);
            }
            fn take_exceeded_rate(&mut self) -> Option<$crate::ExceededRate> {
                self.channel_mut().exceeded_rate.take()
            }
            fn poll(&mut self, now: Time) -> Option<$crate::Output<$event>> {
                drive::poll(self, now)
            }
        }
    };
}
pub(crate) use driven;
