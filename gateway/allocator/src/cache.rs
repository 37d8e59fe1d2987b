//! The freed blocks that one thread keeps: a stack for each class, linked through the blocks themselves.

use std::cell::Cell;
use std::ptr::NonNull;

use crate::class::{CLASSES, Class};

/// What a thread keeps of one class at most, in bytes.
pub(crate) const CLASS_BYTES_MAX: usize = 512 << 10;
/// The same in blocks.
pub(crate) const CLASS_BLOCKS_MAX: usize = 2048;
/// So much of the next block is loaded into the processor's cache ahead of its use.
const PREFETCH_BYTES_MAX: usize = 512;
const CACHE_LINE: usize = 64;

/// The first word of a kept block, and the top of a stack.
type Link = Option<NonNull<u8>>;

struct Stack {
    top: Cell<Link>,
    /// How many more blocks it takes. Zero until [`open`].
    room: Cell<usize>,
}

// Without a destructor and without a first use, so an access neither allocates nor fails.
//
// The functions that use it are never inlined. A plugin's call runs on a stack of its own, which can move to
// another thread while it is suspended. Inlined code could keep the address from the former thread.
thread_local! {
    static STACKS: [Stack; CLASSES] =
        const { [const { Stack { top: Cell::new(None), room: Cell::new(0) } }; CLASSES] };
}

/// Lets this thread keep blocks of a class. Its stack must be empty for the limits to hold.
#[inline(never)]
pub(crate) fn open(class: Class) {
    let room = CLASS_BLOCKS_MAX.min(CLASS_BYTES_MAX / class.layout().size());
    STACKS.with(|stacks| stacks[class.number()].room.set(room));
}

/// The block of this class that was kept last. It is the caller's now. The next caller probably writes
/// as many bytes as this one wants, so that much of the next block is prefetched.
#[inline(never)]
pub(crate) fn take(class: Class, wanted: usize) -> Option<NonNull<u8>> {
    STACKS.with(|stacks| {
        let Stack { top, room } = &stacks[class.number()];
        let block = top.get()?;
        // SAFETY: `keep` has written a link there, and nobody else has had the block since.
        let next = unsafe { block.cast::<Link>().read() };
        top.set(next);
        room.set(room.get() + 1);
        if let Some(next) = next {
            prefetch(next, wanted.min(PREFETCH_BYTES_MAX));
        }
        Some(block)
    })
}

/// Keeps a block. `false` if there is no room, and the block stays the caller's.
///
/// # Safety
/// The caller owns the block, which mimalloc has allocated with the layout of this class.
#[inline(never)]
pub(crate) unsafe fn keep(class: Class, block: NonNull<u8>) -> bool {
    STACKS.with(|stacks| {
        let Stack { top, room } = &stacks[class.number()];
        let Some(left) = room.get().checked_sub(1) else { return false };
        // SAFETY: the caller gives the block away, and every class has the size and alignment for a link.
        unsafe { block.cast::<Link>().write(top.get()) };
        top.set(Some(block));
        room.set(left);
        true
    })
}

#[inline]
fn prefetch(block: NonNull<u8>, bytes: usize) {
    let mut offset = 0;
    while offset < bytes {
        prefetch_line(block.as_ptr().wrapping_add(offset));
        offset += CACHE_LINE;
    }
}

#[cfg(target_arch = "x86_64")]
#[inline]
fn prefetch_line(line: *const u8) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: every x86-64 processor has SSE, and a prefetch accepts any address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(line.cast()) }
}

/// Stable Rust has no prefetch for other processors.
#[cfg(not(target_arch = "x86_64"))]
fn prefetch_line(_: *const u8) {}
