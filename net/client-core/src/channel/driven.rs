//! Gives each kind of client the same methods for its I/O driver. They all lead into `drive`.

/// Implements [`crate::Driven`] for an owner, or for a type that has one in this field. The released types also have
/// these methods without the trait.
macro_rules! driven {
    (@methods [$($field:ident)?] $($public:ident)?) => {
        $($public)? fn allow_side_links(&mut self, allowed: $crate::SideLinks) {
            self$(.$field)?.channel_mut().allow_side_links(allowed);
        }
        $($public)? fn handle(&mut self, now: Time, input: $crate::Input<'_>) {
            drive::handle(&mut (*self)$(.$field)?, now, input);
        }
        $($public)? fn show_token(&mut self, token: &[u8]) {
            self$(.$field)?.channel_mut().token = token.to_vec();
        }
        $($public)? fn queued(&mut self, now: Time, link: $crate::LinkId) {
            drive::queued(&mut (*self)$(.$field)?, now, link);
        }
        $($public)? fn secured(&mut self, now: Time, link: $crate::LinkId) {
            drive::secured(&mut (*self)$(.$field)?, now, link);
        }
        $($public)? fn reconnect(&mut self, now: Time, link: $crate::LinkId) {
            drive::reconnect(&mut (*self)$(.$field)?, now, link);
        }
        $($public)? fn next_deadline(&self) -> Time {
            self$(.$field)?.channel().deadline().min(self$(.$field)?.next_timer())
        }
        $($public)? fn role(&self, link: $crate::LinkId) -> Option<$crate::LinkRole> {
            self$(.$field)?.channel().role(link)
        }
        $($public)? fn relay(&self, link: $crate::LinkId) -> Option<&$crate::Relay> {
            self$(.$field)?.channel().relay(link)
        }
        $($public)? fn layout(&self) -> Option<$crate::Layout> {
            self$(.$field)?.channel().cluster.layout()
        }
    };
    ($type:ty $(, $field:ident)? => $event:ty) => {
        impl $crate::Driven for $type {
            type Event = $event;
            driven!(@methods [$($field)?]);
            fn learned(&self) -> $crate::Learned {
                self$(.$field)?.channel().cluster.learned()
            }
            fn learned_version(&self) -> u64 {
                self$(.$field)?.channel().cluster.learned_version
            }
            fn learn(&mut self, learned: &$crate::Learned) {
                self$(.$field)?.channel_mut().cluster.take_learned(learned);
            }
            fn take_exceeded_rate(&mut self) -> Option<$crate::ExceededRate> {
                self$(.$field)?.channel_mut().exceeded_rate.take()
            }
            fn poll(&mut self, now: Time) -> Option<$crate::Output<$event>> {
                drive::poll(&mut (*self)$(.$field)?, now)
            }
        }

        /// The methods of [`crate::Driven`].
        impl $type {
            driven!(@methods [$($field)?] pub);
        }
    };
}
pub(crate) use driven;
