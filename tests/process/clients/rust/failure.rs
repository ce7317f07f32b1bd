//! The library's errors, as the kinds that a driver reports.

use palisade_client::{AcquireError, CallError, LeadError, LockedError, OnceError, SetError, WriteError};
use serde_json::{Value, json};

#[derive(Clone)]
pub(super) struct Failure {
    pub(super) kind: &'static str,
    message: String,
    is_unknown: bool,
}

impl Failure {
    pub(super) fn new(kind: &'static str, message: impl ToString) -> Failure {
        Failure { kind, message: message.to_string(), is_unknown: false }
    }

    pub(super) fn into_json(self) -> Value {
        let mut answer = json!({ "error": self.kind, "message": self.message });
        if self.is_unknown {
            answer["unknown"] = true.into();
        }
        answer
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Failure {
        let kind = match error {
            _ if error.is_not_allowed() => "not_allowed",
            CallError::Unavailable { .. } => "unavailable",
            CallError::SessionLost(_) => "lost",
            CallError::Authentication(_) => "unauthenticated",
            _ => "other",
        };
        Failure::new(kind, error)
    }
}

impl From<AcquireError> for Failure {
    fn from(error: AcquireError) -> Failure {
        match error {
            AcquireError::Call(error) => error.into(),
            AcquireError::Taken => Failure::new("lost", error),
            _ => Failure::new("busy", error),
        }
    }
}

impl From<SetError> for Failure {
    fn from(error: SetError) -> Failure {
        match error {
            SetError::Acquire { error, .. } => error.into(),
            SetError::Lost { .. } => Failure::new("lost", error),
            _ => Failure::new("other", error),
        }
    }
}

impl From<WriteError> for Failure {
    fn from(error: WriteError) -> Failure {
        let kind = match &error {
            WriteError::Call(error) => Failure::from(error.clone()).kind,
            WriteError::Conflict { .. } => "conflict",
            WriteError::NotHeld(_) => "lost",
            _ => "other",
        };
        Failure { is_unknown: error.is_in_doubt(), ..Failure::new(kind, &error) }
    }
}

impl From<LockedError<Failure>> for Failure {
    fn from(error: LockedError<Failure>) -> Failure {
        match error {
            LockedError::NotStarted(error) => error.into(),
            LockedError::Failed(failure) => failure,
            _ => Failure::new("lost", error),
        }
    }
}

impl From<OnceError<Failure>> for Failure {
    fn from(error: OnceError<Failure>) -> Failure {
        match error {
            OnceError::NotStarted(error) => error.into(),
            OnceError::NotRecorded(error) => error.into(),
            OnceError::Failed(failure) => failure,
            OnceError::Lost(_) => Failure::new("lost", error),
            _ => Failure::new("other", error),
        }
    }
}

impl From<LeadError<Failure>> for Failure {
    fn from(error: LeadError<Failure>) -> Failure {
        match error {
            LeadError::Campaign(error) => error.into(),
            LeadError::Failed(failure) => failure,
            _ => Failure::new("other", error),
        }
    }
}
