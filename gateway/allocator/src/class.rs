//! Size classes. All blocks of a class have the same layout, so each can serve any request of that class.

use std::alloc::Layout;

/// The alignment of all classes, and the step between the small ones.
const ALIGN: usize = 16;
/// Above this size there are four classes for each doubling, as in mimalloc. So rounding costs no memory.
const SMALL_MAX: usize = 8 * ALIGN;
/// The largest class. The HTTP library takes 16 KiB to parse the head of an answer.
const SIZE_MAX: usize = 16 << 10;

/// The number of classes.
pub(crate) const CLASSES: usize = Class::of_size(SIZE_MAX).0 + 1;

/// Its number is below [`CLASSES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Class(usize);

impl Class {
    /// The smallest class that fits. `None` if the layout is too large, or needs more alignment.
    #[inline]
    pub(crate) fn of(layout: Layout) -> Option<Self> {
        (layout.size() <= SIZE_MAX && layout.align() <= ALIGN).then(|| Self::of_size(layout.size()))
    }

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..CLASSES).map(Self)
    }

    #[inline]
    const fn of_size(size: usize) -> Self {
        // With `last` below `SMALL_MAX`, the shift is that of `ALIGN`.
        let last = size.saturating_sub(1);
        let doublings = ((last | (SMALL_MAX / 2)) / (SMALL_MAX / 2)).ilog2() as usize;
        Self(4 * doublings + last / (ALIGN << doublings))
    }

    #[inline]
    pub(crate) fn number(self) -> usize {
        self.0
    }

    #[inline]
    pub(crate) fn layout(self) -> Layout {
        let doublings = (self.0 / 4).saturating_sub(1);
        let size = (self.0 - 4 * doublings + 1) * (ALIGN << doublings);
        // SAFETY: `ALIGN` is a power of two, and the size is at most `SIZE_MAX`.
        unsafe { Layout::from_size_align_unchecked(size, ALIGN) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn class_of(size: usize, align: usize) -> Option<Class> {
        Class::of(Layout::from_size_align(size, align).expect("a layout"))
    }

    #[test]
    fn every_size_gets_the_smallest_class_that_fits() {
        for size in 1..=SIZE_MAX {
            let smallest = Class::all().find(|class| class.layout().size() >= size);
            assert!(smallest.is_some(), "{size}");
            assert_eq!(class_of(size, 1), smallest, "{size}");
            assert_eq!(class_of(size, ALIGN), smallest, "{size}");
        }
    }

    #[test]
    fn classes_grow_by_16_bytes_and_then_by_quarters() {
        let sizes: Vec<usize> = Class::all().map(|class| class.layout().size()).collect();
        assert_eq!(sizes[..13], [16, 32, 48, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320]);
        assert_eq!(sizes.last(), Some(&SIZE_MAX));
    }

    #[test]
    fn other_layouts_have_no_class() {
        assert_eq!(class_of(SIZE_MAX + 1, 1), None);
        assert_eq!(class_of(64, 2 * ALIGN), None);
    }
}
