//! Puts a large future on the heap without copying it.

use std::pin::Pin;

/// As `Box::pin(make())`, for the futures that every request has.
///
/// Such a future takes kilobytes, of which only its arguments are set at the start. `Box::pin` builds it on
/// the stack and copies all of it. When the memory is there first, the compiler writes the arguments alone.
#[inline]
pub fn boxed<F>(make: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::into_pin(Box::write(Box::new_uninit(), make()))
}
