//! A summary of a payroll in CSV is the key.

const std = @import("std");
const c = @import("gateway/plugin.zig");
const support = @import("support.zig");
const owned = support.owned;
pub const panic = support.panic;

export fn exports_plugin_configure(
    _: *c.plugin_string_t,
    manifest: *c.plugin_manifest_t,
    _: *c.plugin_list_problem_t,
) bool {
    manifest.* = .{ .name = owned("order-key"), .version = owned("1.0.0") };
    manifest.needs = c.ONCEGATE_PLUGIN_TYPES_NEEDS_BODY;
    return true;
}

export fn exports_plugin_derive(decision: *c.plugin_decision_t, _: *c.plugin_string_t) bool {
    var content: c.plugin_list_u8_t = .{};
    var why: c.oncegate_plugin_body_body_error_t = 0;
    decision.tag = c.ONCEGATE_PLUGIN_TYPES_DECISION_PASS;
    if (!c.oncegate_plugin_body_read_all(&content, &why) or content.len == 0) return true;
    var buffer: [64]u8 = undefined;
    const key = summary(content.ptr[0..content.len], &buffer) catch return true;
    decision.tag = c.ONCEGATE_PLUGIN_TYPES_DECISION_TRACK;
    decision.val.track = .{
        .key = .{ .tag = c.ONCEGATE_PLUGIN_TYPES_KEY_SOURCE_CLIENT, .val = .{ .client = owned(key) } },
    };
    return true;
}

fn summary(text: []const u8, buffer: []u8) ![]const u8 {
    var lines = std.mem.tokenizeAny(u8, text, "\r\n");
    _ = lines.next();
    var rows: u64 = 0;
    var sum: u64 = 0;
    var length: usize = 0;
    while (lines.next()) |line| : (rows += 1) {
        var fields = std.mem.splitScalar(u8, line, ',');
        length = try std.unicode.utf8CountCodepoints(fields.first());
        _ = fields.next();
        sum += try std.fmt.parseInt(u64, fields.rest(), 10);
    }
    if (rows == 0) return error.NoRows;
    return std.fmt.bufPrint(buffer, "{d}-{d}-{d}", .{ rows, sum, length });
}
