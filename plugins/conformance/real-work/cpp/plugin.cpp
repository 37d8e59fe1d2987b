// A summary of a payroll in CSV is the key.

#include "support.hpp"

#include <clocale>
#include <cstdlib>
#include <sstream>
#include <string>

bool exports_plugin_configure(Text *, plugin_manifest_t *manifest, plugin_list_problem_t *) {
    *manifest = {.name = owned("order-key"),
                 .version = owned("1.0.0"),
                 .needs = ONCEGATE_PLUGIN_TYPES_NEEDS_BODY};
    return true;
}

bool exports_plugin_derive(plugin_decision_t *decision, Text *) {
    plugin_list_u8_t content;
    oncegate_plugin_body_body_error_t why;
    decision->tag = ONCEGATE_PLUGIN_TYPES_DECISION_PASS;
    if (!oncegate_plugin_body_read_all(&content, &why)) return true;
    std::istringstream text{std::string(view(content))};
    std::string heading, name, day, last;
    long long rows = 0, sum = 0, amount;
    std::getline(text, heading);
    while (std::getline(text >> std::ws, name, ',') && std::getline(text, day, ',') && text >> amount) {
        rows++, sum += amount, last = name;
    }
    if (rows == 0) return true;
    std::setlocale(LC_CTYPE, "C.UTF-8");
    std::ostringstream key;
    key << rows << '-' << sum << '-' << std::mbstowcs(nullptr, last.c_str(), 0);
    decision->tag = ONCEGATE_PLUGIN_TYPES_DECISION_TRACK;
    decision->val.track = {.key = {ONCEGATE_PLUGIN_TYPES_KEY_SOURCE_CLIENT, {.client = owned(key.str())}}};
    return true;
}
