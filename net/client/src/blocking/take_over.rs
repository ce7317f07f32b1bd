//! Blocking versions of the takeover.

use super::{CampaignRequest, Candidate, FencedRequest, Guard, JobRequest, Member, SetRequest};
use crate::{CallError, FenceAt};

macro_rules! fence_at_methods {
    ($($name:ident),*) => {$(
        impl $name {
            setters! { $name: fn fence_at(resource: impl Into<FenceAt>); }
        }
    )*};
}

fence_at_methods!(FencedRequest, SetRequest, CampaignRequest, Candidate, JobRequest, Member);

impl Guard {
    calls! { Guard: fn take_over(&Self, at: impl Into<FenceAt>) -> Result<(), CallError>; }
}
