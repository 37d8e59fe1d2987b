//! A bump allocator for plugins, whose calls are short.
//!
//! It allocates consecutive blocks from the free space after the plugin's static data. Only the newest block
//! can be freed or resized in place. Other memory is reused only when all blocks have been freed, as they are at
//! the end of a call. So an instance that serves many calls does not grow. Two things determine what an instance
//! costs:
//!
//! - The gateway resets all of its memory for the next instance. So a small plugin has only one page of 64 KiB.
//! - A call of `memory.grow` makes the host change page protections. That costs several times as much as the
//!   rest of the call, and several threads have to wait for each other to do it. So an ordinary request must
//!   fit into the initial memory. A request that needs more still works, by growing the memory.

use core::alloc::Layout;

const PAGE_BYTES: usize = 64 * 1024;

/// The state of the allocator. The free space reaches from the address `next` to `end`.
#[derive(Clone, Copy)]
struct Bump {
    next: usize,
    end: usize,
    /// Memory below this address is never reused.
    floor: usize,
    /// The number of blocks from `floor` on that have not been freed.
    in_use: usize,
}

impl Bump {
    const fn new(start: usize, end: usize) -> Self {
        Self { next: start, end, floor: start, in_use: 0 }
    }

    /// Stops counting the present blocks, so that later ones are reused even if these are never freed.
    fn keep_blocks(&mut self) {
        *self = Self::new(self.next, self.end);
    }

    /// Allocates a block and returns its address, or `None` if it does not fit.
    fn take(&mut self, layout: Layout) -> Option<usize> {
        let start = self.next.checked_next_multiple_of(layout.align())?;
        let next = start.checked_add(layout.size())?;
        if next > self.end {
            return None;
        }
        self.next = next;
        self.in_use += 1;
        Some(start)
    }

    fn free(&mut self, start: usize, size: usize) {
        if start < self.floor {
            return;
        }
        self.resize_newest(start, size, 0);
        self.in_use -= 1;
        if self.in_use == 0 {
            self.next = self.floor;
        }
    }

    /// Resizes a block in place, and returns whether that was possible. It is possible only for the newest
    /// block. Without this, a `Vec` that grows step by step would leave all its earlier buffers behind.
    fn resize_newest(&mut self, start: usize, old_size: usize, new_size: usize) -> bool {
        let newest = start >= self.floor && start.checked_add(old_size) == Some(self.next);
        match start.checked_add(new_size) {
            Some(next) if newest && next <= self.end => {
                self.next = next;
                true
            }
            _ => false,
        }
    }

    /// Adds free memory. A region that directly follows the free space extends it. Any other region replaces
    /// it.
    fn add(&mut self, start: usize, bytes: usize) {
        if start != self.end {
            *self = Self::new(start, start);
        }
        self.end = start + bytes;
    }
}

/// How many pages to add so that `layout` certainly fits. It is at least `present`, the current number of
/// pages. So the memory at least doubles, and a large value that is read in steps does not grow it at each
/// step.
fn pages_for(layout: Layout, present: usize) -> Option<usize> {
    let bytes = layout.size().checked_add(layout.align())?;
    Some(bytes.div_ceil(PAGE_BYTES).max(present))
}

#[cfg(target_arch = "wasm32")]
pub(crate) use global::keep_blocks;

#[cfg(target_arch = "wasm32")]
#[allow(unsafe_code)]
mod global {
    use core::alloc::{GlobalAlloc, Layout};
    use core::arch::wasm32::{memory_grow, memory_size};
    use core::cell::Cell;
    use core::ptr;

    use super::{Bump, PAGE_BYTES, pages_for};

    /// The free space that the allocator wants at its first use. A plugin that has less after its static data
    /// gets another page at once. That happens in `configure`, which the gateway does not repeat for each
    /// request.
    const ROOM_BYTES: usize = 16 * 1024;

    unsafe extern "C" {
        /// The linker's symbol for the start of the unused memory. Only its address has a meaning.
        safe static __heap_base: u8;
    }

    struct Arena(Cell<Bump>);

    // SAFETY: components of this interface have no threads.
    unsafe impl Sync for Arena {}

    #[global_allocator]
    static ARENA: Arena = Arena(Cell::new(Bump::new(0, 0)));

    /// Call this when the plugin has been configured. Its settings are never freed.
    pub(crate) fn keep_blocks() {
        let mut bump = ARENA.0.get();
        bump.keep_blocks();
        ARENA.0.set(bump);
    }

    impl Arena {
        fn take(&self, layout: Layout) -> Option<usize> {
            let mut bump = self.0.get();
            // The first allocation: the free space reaches from `__heap_base` to the end of the memory.
            if bump.end == 0 {
                let start = &raw const __heap_base as usize;
                bump.add(start, memory_size(0) * PAGE_BYTES - start);
                if bump.end - bump.next < ROOM_BYTES {
                    grow(&mut bump, 1)?;
                }
            }
            let start = bump.take(layout).or_else(|| {
                // Twice the memory may exceed the plugin's limit, although the block alone does not.
                grow(&mut bump, pages_for(layout, memory_size(0))?)
                    .or_else(|| grow(&mut bump, pages_for(layout, 0)?))?;
                bump.take(layout)
            });
            self.0.set(bump);
            start
        }
    }

    fn grow(bump: &mut Bump, pages: usize) -> Option<()> {
        let before = memory_grow(0, pages);
        // `memory_grow` returns the previous number of pages, or `usize::MAX` if it fails.
        if before == usize::MAX {
            return None;
        }
        bump.add(before * PAGE_BYTES, pages * PAGE_BYTES);
        Some(())
    }

    // SAFETY: every block lies after the plugin's static data or inside pages that this allocator asked for,
    // and is aligned by `take`. It overlaps no other block, because `next` moves forward past it. `next` moves
    // back only in `resize_newest`, for the newest block, and in `free`, over blocks that have all been freed.
    unsafe impl GlobalAlloc for Arena {
        unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
            self.take(layout).map_or(ptr::null_mut(), |start| start as *mut u8)
        }

        unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
            let mut bump = self.0.get();
            bump.free(block as usize, layout.size());
            self.0.set(bump);
        }

        unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
            let mut bump = self.0.get();
            if bump.resize_newest(block as usize, layout.size(), new_size) {
                self.0.set(bump);
                return block;
            }
            if new_size <= layout.size() {
                return block;
            }
            // SAFETY: the caller guarantees that the alignment is valid and that the size does
            // not overflow when rounded up to it.
            let new =
                unsafe { self.alloc(Layout::from_size_align_unchecked(new_size, layout.align())) };
            if !new.is_null() {
                // SAFETY: both blocks hold at least the old size, and a new block never overlaps an older one.
                unsafe { ptr::copy_nonoverlapping(block, new, layout.size()) };
            }
            new
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(size: usize, align: usize) -> Layout {
        Layout::from_size_align(size, align).expect("layout")
    }

    #[test]
    fn pieces_are_aligned_and_do_not_overlap() {
        let mut bump = Bump::new(5, 64);
        assert_eq!(bump.take(layout(3, 1)), Some(5));
        assert_eq!(bump.take(layout(8, 8)), Some(8));
        assert_eq!(bump.take(layout(48, 16)), Some(16));
        assert_eq!(bump.take(layout(1, 1)), None);
    }

    #[test]
    fn a_refused_piece_changes_nothing() {
        let mut bump = Bump::new(0, 16);
        assert_eq!(bump.take(layout(17, 1)), None);
        assert_eq!(bump.take(layout(16, 1)), Some(0));
    }

    #[test]
    fn only_the_newest_piece_is_resized_in_place() {
        let mut bump = Bump::new(0, 64);
        assert_eq!(bump.take(layout(8, 1)), Some(0));
        assert_eq!(bump.take(layout(8, 1)), Some(8));
        assert!(!bump.resize_newest(0, 8, 4));
        assert!(bump.resize_newest(8, 8, 56));
        assert!(!bump.resize_newest(8, 56, 57));
        assert!(bump.resize_newest(8, 56, 0));
        assert_eq!(bump.take(layout(1, 1)), Some(8));
    }

    #[test]
    fn memory_is_reused_when_all_blocks_of_a_call_are_freed() {
        let mut bump = Bump::new(0, 64);
        assert_eq!(bump.take(layout(8, 1)), Some(0));
        bump.keep_blocks();
        assert!(!bump.resize_newest(0, 8, 16), "it would reach into memory that is reused");

        for expected in [8, 16, 24] {
            assert_eq!(bump.take(layout(8, 1)), Some(expected));
        }
        for start in [0, 8, 24] {
            bump.free(start, 8);
        }
        assert_eq!(bump.next, 24, "one block is still in use");
        bump.free(16, 8);
        assert_eq!(bump.take(layout(8, 1)), Some(8));
    }

    #[test]
    fn new_memory_continues_or_replaces_the_old() {
        let mut bump = Bump::new(10, 16);
        bump.add(16, 16);
        assert_eq!((bump.next, bump.end), (10, 32));
        bump.add(64, 16);
        assert_eq!((bump.next, bump.end), (64, 80));
    }

    #[test]
    fn enough_pages_are_asked_for() {
        assert_eq!(pages_for(layout(1, 1), 2), Some(2));
        assert_eq!(pages_for(layout(5 * PAGE_BYTES, 1), 2), Some(6));
        assert!(pages_for(layout(isize::MAX as usize, 1), 1).is_some());
    }
}
