// A summary of a payroll in CSV is the key.

#include "gateway/plugin.h"

#include <locale.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

bool exports_plugin_configure(plugin_string_t *config, plugin_manifest_t *manifest,
                              plugin_list_problem_t *problems) {
    *manifest = (plugin_manifest_t){.needs = ONCEGATE_PLUGIN_TYPES_NEEDS_BODY};
    plugin_string_dup(&manifest->name, "order-key");
    plugin_string_dup(&manifest->version, "1.0.0");
    return true;
}

bool exports_plugin_derive(plugin_decision_t *decision, plugin_string_t *error) {
    plugin_list_u8_t content;
    oncegate_plugin_body_body_error_t why;
    decision->tag = ONCEGATE_PLUGIN_TYPES_DECISION_PASS;
    if (!oncegate_plugin_body_read_all(&content, &why) || content.len == 0) return true;
    char name[64], key[64], *text = (char *)content.ptr;
    long long rows = 0, sum = 0, amount;
    for (char *line = text, *end; (end = memchr(line, '\n', text + content.len - line)); line = end + 1) {
        *end = 0;
        if (sscanf(line, "%63[^,],%*[^,],%lld", name, &amount) == 2) rows++, sum += amount;
    }
    if (rows == 0) return true;
    setlocale(LC_CTYPE, "C.UTF-8");
    snprintf(key, sizeof key, "%lld-%lld-%zu", rows, sum, mbstowcs(nullptr, name, 0));
    decision->tag = ONCEGATE_PLUGIN_TYPES_DECISION_TRACK;
    decision->val.track = (oncegate_plugin_types_tracking_t){.key.tag = ONCEGATE_PLUGIN_TYPES_KEY_SOURCE_CLIENT};
    plugin_string_dup(&decision->val.track.key.val.client, key);
    return true;
}
