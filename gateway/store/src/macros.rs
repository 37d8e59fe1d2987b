//! Macros that generate the repetitive methods of an `impl Store`. `forward!` delegates methods to an inner store, and
//! `event_methods!` sends all events to one generic method. Both get each method's signature from `signature!`.

/// Implements the named methods of `Store` by calling the same method of another store:
/// `forward!(self, &*self.inner => peek, health)`.
#[macro_export]
macro_rules! forward {
    ($this:ident, $inner:expr => $($name:ident),+ $(,)?) => {
        $($crate::forward!(@ $this, $inner, $name);)+
    };
    // The rules that begin with `@` generate one method each. The first three have unusual signatures.
    (@ $this:ident, $inner:expr, reconnects) => {
        fn reconnects(&$this) -> u64 {
            $crate::Store::reconnects($inner)
        }
    };
    (@ $this:ident, $inner:expr, health) => {
        fn health(&$this) -> $crate::Health {
            $crate::Store::health($inner)
        }
    };
    (@ $this:ident, $inner:expr, close) => {
        fn close(&$this) -> futures::future::BoxFuture<'_, ()> {
            $crate::Store::close($inner)
        }
    };
    // Any other method: `signature!` looks it up, and calls the last rule with the result.
    (@ $this:ident, $inner:expr, $name:ident) => {
        $crate::signature!($name => $crate::forward, @ $this, $inner,);
    };
    (@ $this:ident, $inner:expr, $name:ident($($argument:ident: $type:ty),*) -> $response:ty) => {
        fn $name<'a>(&'a $this, $($argument: $type),*) -> $crate::StoreFuture<'a, $response> {
            $crate::Store::$name($inner, $($argument),*)
        }
    };
}

/// Implements the event methods of `Store`, except `reserve`, for a type that has
/// `async fn handle<E: TypedEvent>(&self, id: &Identity, event: E) -> Result<E::Verdict, Error>`.
#[macro_export]
macro_rules! event_methods {
    () => {
        $crate::event_methods!(dispatch, renew, reassert, finish, release, resolve);
    };
    ($($name:ident),+) => {
        $($crate::signature!($name => $crate::event_methods,);)+
    };
    ($name:ident($($argument:ident: $type:ty),*) -> $verdict:ty) => {
        fn $name<'a>(&'a self, $($argument: $type),*) -> $crate::StoreFuture<'a, $verdict> {
            Box::pin(self.handle($($argument),*))
        }
    };
}

/// Looks up the signature of a `Store` method, and passes it to another macro after that macro's own
/// arguments. `signature!(noted => define, x)` becomes `define!(x noted(hour: u64) -> LedgerPage)`.
#[macro_export]
macro_rules! signature {
    ($name:ident => $define:path, $($own:tt)*) => {
        $crate::signature!($name [$name $define, $($own)*]);
    };
    // `$to` is `[method macro, arguments]` from the first rule. The rules pass it on unchanged. This one expands
    // the short form that the event methods use.
    ($to:tt $event:ident => $verdict:ident) => {
        $crate::signature!($to (id: &'a oncegate_core::Identity, event: oncegate_core::$event)
            -> oncegate_core::$verdict);
    };
    // The last step: call the macro with the signature. The rules below are the table of signatures.
    ([$name:ident $define:path, $($own:tt)*] $($signature:tt)+) => {
        $define!($($own)* $name $($signature)+);
    };
    (reserve $to:tt) => {
        $crate::signature!($to (id: &'a oncegate_core::Identity, event: oncegate_core::Reserve,
            label: Option<$crate::Label>) -> oncegate_core::ReserveVerdict);
    };
    (dispatch $to:tt) => { $crate::signature!($to Dispatch => DispatchVerdict); };
    (renew $to:tt) => { $crate::signature!($to Renew => RenewVerdict); };
    (reassert $to:tt) => { $crate::signature!($to Reassert => ReassertVerdict); };
    (finish $to:tt) => { $crate::signature!($to Finish => FinishVerdict); };
    (release $to:tt) => { $crate::signature!($to Release => ReleaseVerdict); };
    (resolve $to:tt) => { $crate::signature!($to Resolve => ResolveVerdict); };
    (label $to:tt) => {
        $crate::signature!($to (id: &'a oncegate_core::Identity, owner: oncegate_core::OwnerToken)
            -> Option<$crate::Label>);
    };
    (erase $to:tt) => {
        $crate::signature!($to (id: &'a oncegate_core::Identity, fence: oncegate_core::Fence,
            status: u16, digests: Vec<u8>) -> bool);
    };
    (peek $to:tt) => {
        $crate::signature!($to (id: &'a oncegate_core::Identity) -> Option<oncegate_core::Record>);
    };
    (list $to:tt) => {
        $crate::signature!($to (from: Option<&'a str>, limit: usize, filter: $crate::ScanFilter)
            -> $crate::Listing);
    };
    (watch $to:tt) => {
        $crate::signature!($to (id: &'a oncegate_core::Identity) -> $crate::Watch);
    };
    (publish $to:tt) => { $crate::signature!($to (channel: &'a str, message: Vec<u8>) -> ()); };
    (subscribe $to:tt) => {
        $crate::signature!($to (channel: &'a str) -> Option<$crate::Subscription>);
    };
    (note $to:tt) => { $crate::signature!($to (hour: u64, added: $crate::LedgerPage) -> ()); };
    (noted $to:tt) => { $crate::signature!($to (hour: u64) -> $crate::LedgerPage); };
    (metadata $to:tt) => { $crate::signature!($to (name: &'a str) -> Option<Vec<u8>>); };
    (put_metadata $to:tt) => {
        $crate::signature!($to (name: &'a str, text: Vec<u8>, ttl: std::time::Duration)
            -> Option<Vec<u8>>);
    };
    (swap_metadata $to:tt) => {
        $crate::signature!($to (name: &'a str, expected: Option<Vec<u8>>, new: Option<Vec<u8>>,
            ttl: std::time::Duration) -> bool);
    };
    (heartbeat $to:tt) => {
        $crate::signature!($to (gateway: &'a str, number: u64) -> Vec<$crate::Heartbeat>);
    };
}
