//! The last line of a batch file is the key.

const c = @import("gateway/plugin.zig");
const support = @import("support.zig");
const owned = support.owned;
pub const panic = support.panic;

export fn exports_plugin_configure(
    config: *c.plugin_string_t,
    manifest: *c.plugin_manifest_t,
    problems: *c.plugin_list_problem_t,
) bool {
    if (!support.equals(config.*, "{}")) {
        const message = owned("unknown setting; there are none");
        problems.* = support.list(c.plugin_list_problem_t, &.{.{ .message = message }});
        return false;
    }
    manifest.* = .{ .name = owned("order-key"), .version = owned("1.0.0") };
    manifest.needs = c.ONCEGATE_PLUGIN_TYPES_NEEDS_BODY;
    manifest.attributes = support.list(c.plugin_list_tuple2_string_string_t, &.{
        .{ .f0 = owned("asks-for"), .f1 = owned("a batch file") },
    });
    return true;
}

export fn exports_plugin_derive(decision: *c.plugin_decision_t, _: *c.plugin_string_t) bool {
    var content: c.plugin_list_u8_t = .{};
    var why: c.oncegate_plugin_body_body_error_t = 0;
    if (!c.oncegate_plugin_body_read_all(&content, &why)) @panic("the body cannot be read");
    const text = if (content.len == 0) "" else content.ptr[0..content.len];
    var start = text.len;
    while (start > 0 and text[start - 1] != '\n') start -= 1;
    const parts = support.list(c.oncegate_plugin_types_list_part_t, &.{
        .{ .tag = c.ONCEGATE_PLUGIN_TYPES_PART_TEXT, .val = .{ .text = owned(text[start..]) } },
    });
    decision.tag = c.ONCEGATE_PLUGIN_TYPES_DECISION_TRACK;
    decision.val.track = .{
        .key = .{ .tag = c.ONCEGATE_PLUGIN_TYPES_KEY_SOURCE_DERIVED, .val = .{ .derived = parts } },
    };
    return true;
}
