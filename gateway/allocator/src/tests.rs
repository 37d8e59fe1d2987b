//! The allocator through its interface. Each test has a thread of its own, and so a cache of its own.

use std::iter::{from_fn, repeat_with};
use std::{slice, thread};

use proptest::prelude::*;

use super::*;
use crate::cache::{CLASS_BLOCKS_MAX, CLASS_BYTES_MAX};

/// A block whose bytes all have one value, which is checked when it is dropped.
struct Block {
    at: *mut u8,
    layout: Layout,
    value: u8,
}

// SAFETY: a `Block` is the only owner of its bytes.
unsafe impl Send for Block {}

impl Block {
    fn zeroed(size: usize, align: usize) -> Self {
        let layout = Layout::from_size_align(size, align).expect("a layout");
        // SAFETY: no test asks for zero bytes.
        let block = Self { at: unsafe { Allocator.alloc_zeroed(layout) }, layout, value: 0 };
        block.check(size);
        block
    }

    fn filled(size: usize, align: usize, value: u8) -> Self {
        let layout = Layout::from_size_align(size, align).expect("a layout");
        // SAFETY: no test asks for zero bytes.
        let mut block = Self { at: unsafe { Allocator.alloc(layout) }, layout, value };
        block.fill(value);
        block
    }

    fn fill(&mut self, value: u8) {
        // SAFETY: the block has this size.
        unsafe { self.at.write_bytes(value, self.layout.size()) };
        self.value = value;
    }

    fn resize(&mut self, size: usize) {
        let kept = size.min(self.layout.size());
        // SAFETY: the block has this layout, and no test asks for zero bytes.
        self.at = unsafe { Allocator.realloc(self.at, self.layout, size) };
        self.layout = Layout::from_size_align(size, self.layout.align()).expect("a layout");
        self.check(kept);
        self.fill(self.value);
    }

    fn check(&self, size: usize) {
        assert!(!self.at.is_null() && self.at.addr().is_multiple_of(self.layout.align()));
        // SAFETY: so many bytes of the block have been written.
        let bytes = unsafe { slice::from_raw_parts(self.at, size) };
        assert!(bytes == vec![self.value; size], "a block of {:?} has changed", self.layout);
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        if !thread::panicking() {
            self.check(self.layout.size());
            // SAFETY: the block has this layout, and is not used again.
            unsafe { Allocator.dealloc(self.at, self.layout) };
        }
    }
}

fn on_a_new_thread(test: impl FnOnce() + Send) {
    thread::scope(|scope| scope.spawn(test).join()).expect("no panic");
}

/// Empties the cache of this class, and counts its blocks.
fn kept(size: usize) -> usize {
    let class = Class::of(Layout::from_size_align(size, 1).expect("a layout")).expect("a class");
    // SAFETY: a block from the cache is mimalloc's, with the layout of its class.
    let free = |block: NonNull<u8>| unsafe { MiMalloc.dealloc(block.as_ptr(), class.layout()) };
    from_fn(|| cache::take(class, 0).map(free)).count()
}

fn allocate_and_free(count: usize, size: usize) {
    drop(repeat_with(|| Block::filled(size, 1, 7)).take(count).collect::<Vec<_>>());
}

#[test]
fn the_block_that_was_freed_last_is_used_first() {
    on_a_new_thread(|| {
        renew_cache();
        let blocks = [1, 2, 3].map(|value| Block::filled(100, 4, value));
        let [first, second, third] = blocks.each_ref().map(|block| block.at);
        drop(blocks);
        let again = [97, 112, 100].map(|size| Block::zeroed(size, 16));
        assert_eq!(again.each_ref().map(|block| block.at), [third, second, first]);
    });
}

#[test]
fn a_thread_keeps_nothing_unless_it_asks_for_a_cache() {
    on_a_new_thread(|| {
        allocate_and_free(10, 64);
        assert_eq!(kept(64), 0);
    });
}

#[test]
fn a_cache_has_limits_and_is_empty_after_a_renewal() {
    on_a_new_thread(|| {
        renew_cache();
        for (size, most) in [(16, CLASS_BLOCKS_MAX), (8192, CLASS_BYTES_MAX / 8192)] {
            // The second time, blocks come from the cache, which must have their room again.
            allocate_and_free(2 * most, size);
            allocate_and_free(2 * most, size);
            assert_eq!(kept(size), most);
            allocate_and_free(most, size);
            renew_cache();
            assert_eq!(kept(size), 0);
        }
    });
}

#[test]
fn a_thread_may_keep_and_free_the_blocks_of_another() {
    let blocks: Vec<Block> = (0..100).map(|value| Block::filled(48, 8, value)).collect();
    on_a_new_thread(|| {
        renew_cache();
        drop(blocks);
        assert_eq!(kept(48), 100);
    });
}

#[derive(Clone, Debug)]
enum Step {
    Allocate { size: usize, align: usize, is_zeroed: bool },
    Resize(prop::sample::Index, usize),
    Free(prop::sample::Index),
    Renew,
}

fn step() -> impl Strategy<Value = Step> {
    // Few classes, so that blocks are used again, and both sides of the largest one.
    let size =
        || prop_oneof![1..=64_usize, 120..=170_usize, 16_380..=16_390_usize, 1..=40_000_usize];
    prop_oneof![
        8 => (size(), 0..8_u32, any::<bool>()).prop_map(|(size, shift, is_zeroed)| {
            Step::Allocate { size, align: 1 << shift, is_zeroed }
        }),
        4 => (any::<prop::sample::Index>(), size()).prop_map(|(which, size)| Step::Resize(which, size)),
        6 => any::<prop::sample::Index>().prop_map(Step::Free),
        1 => Just(Step::Renew),
    ]
}

proptest! {
    #[test]
    fn blocks_are_aligned_and_keep_their_bytes(steps in prop::collection::vec(step(), 1..250)) {
        renew_cache();
        let mut blocks: Vec<Block> = Vec::new();
        for (step, value) in steps.into_iter().zip(1..) {
            let count = blocks.len();
            match step {
                Step::Allocate { size, align, is_zeroed: true } => {
                    blocks.push(Block::zeroed(size, align));
                    blocks[count].fill(value);
                }
                Step::Allocate { size, align, .. } => blocks.push(Block::filled(size, align, value)),
                Step::Resize(which, size) if count > 0 => blocks[which.index(count)].resize(size),
                Step::Free(which) if count > 0 => drop(blocks.swap_remove(which.index(count))),
                Step::Resize(..) | Step::Free(_) => {}
                Step::Renew => renew_cache(),
            }
        }
    }
}
