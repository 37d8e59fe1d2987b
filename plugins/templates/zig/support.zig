//! Strings and lists for the gateway's functions, and the message of a panic.
//!
//! Generated code frees what the plugin returns, so make that with `owned` and `list`.

const std = @import("std");
const c = @import("gateway/plugin.zig");

const allocator = std.heap.c_allocator;

/// A borrowed string that is valid during one call.
pub fn borrowed(text: []const u8) c.plugin_string_t {
    // The address of an empty slice may lie outside the memory, which the gateway refuses.
    if (text.len == 0) return .{ .ptr = null, .len = 0 };
    return .{ .ptr = @constCast(text.ptr), .len = text.len };
}

/// A string that the generated code frees.
pub fn owned(text: []const u8) c.plugin_string_t {
    return borrowed(allocator.dupe(u8, text) catch @panic("out of memory"));
}

/// A list that the generated code frees.
pub fn list(comptime List: type, items: []const Item(List)) List {
    if (items.len == 0) return .{ .ptr = null, .len = 0 };
    const copy = allocator.dupe(Item(List), items) catch @panic("out of memory");
    return .{ .ptr = copy.ptr, .len = copy.len };
}

fn Item(comptime List: type) type {
    return @typeInfo(@FieldType(List, "ptr")).pointer.child;
}

pub fn equals(text: c.plugin_string_t, other: []const u8) bool {
    return if (text.len == 0) other.len == 0 else std.mem.eql(u8, text.ptr[0..text.len], other);
}

/// A panic is a trap, which has no message. The gateway shows the last logged error instead.
pub const panic = std.debug.FullPanic(struct {
    fn explain(message: []const u8, _: ?usize) noreturn {
        var text = borrowed(message);
        c.oncegate_plugin_log_write(c.ONCEGATE_PLUGIN_LOG_LEVEL_ERROR, &text);
        @trap();
    }
}.explain);
