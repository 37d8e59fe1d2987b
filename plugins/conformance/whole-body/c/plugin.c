// The last line of a batch file is the key.
//
// Generated code frees what you return, so it must come from `malloc` or `plugin_string_dup`.

#include "gateway/plugin.h"

#include <stdlib.h>
#include <string.h>

bool exports_plugin_configure(plugin_string_t *config, plugin_manifest_t *manifest,
                              plugin_list_problem_t *problems) {
    if (config->len != 2 || memcmp(config->ptr, "{}", 2) != 0) {
        *problems = (plugin_list_problem_t){calloc(1, sizeof *problems->ptr), 1};
        plugin_string_dup(&problems->ptr->message, "unknown setting; there are none");
        return false;
    }
    *manifest = (plugin_manifest_t){.attributes = {malloc(sizeof *manifest->attributes.ptr), 1}};
    manifest->needs = ONCEGATE_PLUGIN_TYPES_NEEDS_BODY;
    plugin_string_dup(&manifest->name, "order-key");
    plugin_string_dup(&manifest->version, "1.0.0");
    plugin_string_dup(&manifest->attributes.ptr->f0, "asks-for");
    plugin_string_dup(&manifest->attributes.ptr->f1, "a batch file");
    return true;
}

bool exports_plugin_derive(plugin_decision_t *decision, plugin_string_t *error) {
    plugin_list_u8_t content;
    oncegate_plugin_body_body_error_t why;
    if (!oncegate_plugin_body_read_all(&content, &why)) {
        plugin_string_dup(error, "the body cannot be read");
        return false;
    }
    size_t start = content.len;
    while (start > 0 && content.ptr[start - 1] != '\n') start--;
    oncegate_plugin_types_part_t *part = malloc(sizeof *part);
    part->tag = ONCEGATE_PLUGIN_TYPES_PART_TEXT;
    plugin_string_dup_n(&part->val.text, (char *)content.ptr + start, content.len - start);
    decision->tag = ONCEGATE_PLUGIN_TYPES_DECISION_TRACK;
    decision->val.track = (oncegate_plugin_types_tracking_t){
        .key = {ONCEGATE_PLUGIN_TYPES_KEY_SOURCE_DERIVED, {.derived = {part, 1}}}};
    return true;
}
