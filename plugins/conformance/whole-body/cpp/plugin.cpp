// The last line of a batch file is the key.

#include "support.hpp"

bool exports_plugin_configure(Text *config, plugin_manifest_t *manifest,
                              plugin_list_problem_t *problems) {
    if (view(*config) != "{}") {
        plugin_problem_t problem = {.message = owned("unknown setting; there are none")};
        *problems = list<plugin_list_problem_t>({problem});
        return false;
    }
    plugin_tuple2_string_string_t asks_for = {owned("asks-for"), owned("a batch file")};
    *manifest = {.name = owned("order-key"),
                 .version = owned("1.0.0"),
                 .needs = ONCEGATE_PLUGIN_TYPES_NEEDS_BODY,
                 .attributes = list<plugin_list_tuple2_string_string_t>({asks_for})};
    return true;
}

bool exports_plugin_derive(plugin_decision_t *decision, Text *error) {
    plugin_list_u8_t content;
    oncegate_plugin_body_body_error_t why;
    if (!oncegate_plugin_body_read_all(&content, &why)) {
        *error = owned("the body cannot be read");
        return false;
    }
    std::string_view text = view(content);
    text.remove_prefix(text.rfind('\n') + 1);
    oncegate_plugin_types_part_t part = {ONCEGATE_PLUGIN_TYPES_PART_TEXT, {.text = owned(text)}};
    auto parts = list<oncegate_plugin_types_list_part_t>({part});
    decision->tag = ONCEGATE_PLUGIN_TYPES_DECISION_TRACK;
    decision->val.track = {.key = {ONCEGATE_PLUGIN_TYPES_KEY_SOURCE_DERIVED, {.derived = parts}}};
    return true;
}
