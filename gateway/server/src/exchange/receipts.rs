//! What the steps of a request do differently on a route with `receipts = true`.
//!
//! The gateway sends a *receipt* in `Idempotency-Receipt`. The upstream stores it in the same transaction as its
//! effect, and *confirms* it by repeating it in the response. The upstream recognises a request that has run, so
//! after a failure the gateway can send the request again.
//!
//! | question | module | asked by |
//! |---|---|---|
//! | Is the handler known to keep receipts? If not, the request is sent only once. | `handler` | `reserve` |
//! | May a retry take over a record with an unknown outcome? | `takeover` | `reserve` |
//! | Which receipts are sent, and does the response confirm them? | `header` | `forward`, `pass` |
//! | Does another attempt follow? | `resend` | `forward` |
//! | What does the last response mean for the key, and for the route? | `ending`, `success` | `record`, `stream` |
//!
//! Once an attempt may have run, the request is *in doubt*, and its permit says so. From then on only a confirmed
//! response ends it. Any other response says nothing about that attempt, so it neither frees the key nor is stored.
//!
//! The look-up computes the ids together with the identities. [`crate::fleet::receipts`] knows whose receipts are
//! believed, and decides whether a request is sent again.

mod ending;
mod handler;
mod header;
mod resend;
mod success;
mod takeover;
mod todays_route;

pub(super) use self::ending::{
    disposition, may_be_found, open_outcome, outcome_by_head, stream_cut, without_store,
};
pub(super) use self::handler::has_known_handler;
pub(super) use self::header::{attach, new_serial};
pub(super) use self::resend::{Resends, is_unconfirmed};
pub(super) use self::takeover::{Takeover, takeover};
pub(super) use self::todays_route::{is_sent_again, will_be_sent_again};
