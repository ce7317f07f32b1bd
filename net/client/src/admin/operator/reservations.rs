//! Reservations, as the command-line tool uses them (`docs/use/reservations.md`).

#![allow(clippy::missing_errors_doc, reason = "the calls are hidden")]

use palisade_client_core::{CallRequest, Query};
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::reservation::{NewReservation, Reservation, ReservationOrder};
use palisade_types::{Cursor, Refusal, Revision};

use super::Operator;
use crate::cluster::client::Client;
use crate::errors::error::CallError;
use crate::locks::guard::Guard;
use crate::state::command::Work;
use crate::views::{Page, Source};

impl Guard {
    /// Turns this grant into a reservation. After an error, the lock is released as if the guard were dropped.
    #[doc(hidden)]
    pub async fn reserve(self, new: NewReservation) -> Result<(), CallError> {
        let work = |reply| Work::Reserve { claim: self.report(), new: Box::new(new), reply };
        self.handle().shared.ask(work).await.map(drop)
    }
}

impl Client {
    /// Confirms, extends or ends a reservation.
    #[doc(hidden)]
    pub async fn change_reservation(&self, order: ReservationOrder) -> Result<Revision, CallError> {
        self.operate(CallRequest::ChangeReservation(Box::new(order))).await
    }
}

impl Operator {
    /// Each is named by its epoch, so a retry spares a later reservation of the same key.
    pub(super) async fn end_reservations_of(
        &self,
        name: &str,
        cutoff: &Cursor,
        reason: &str,
    ) -> Result<(), CallError> {
        for &(shard, revision) in &cutoff.revisions {
            let (mut after, mut more) = (None, true);
            while more {
                let query = Query::ListReservations { prefix: None, after, rows: PAGE_ROWS_MAX };
                let page: Page<Reservation> = self.client.fetch_in(Some(shard), query).await?;
                for it in page.rows.iter().filter(|it| it.name.as_str() == name && it.revision <= revision) {
                    match self.force_release(&it.key, it.epoch, reason).await {
                        Ok(_) | Err(CallError::Refused(Refusal::NotHeld { .. })) => {}
                        Err(error) => return Err(error),
                    }
                }
                (after, more) = (page.rows.last().map(|it| it.key.clone()), page.more);
            }
        }
        Ok(())
    }
}
