// A plugin that interprets the responses of the payments service.
//
// What is returned to the gateway is freed by generated code, so it must come from `malloc`. Create
// strings with `answers_string_dup`, never with `answers_string_set`.

#include "gateway/answers.h"
#include "payment.h"

#include <stdlib.h>
#include <string.h>

// A response that is not final is kept only as long as a client waits for it.
constexpr uint64_t PENDING_MS = 60'000;

bool exports_answers_configure(answers_string_t *config, answers_manifest_t *manifest,
                               answers_list_problem_t *problems) {
    answers_string_t all, error;
    if (!oncegate_plugin_tools_canonical_json(config, &all, &error) || all.len != 2) {
        *problems = (answers_list_problem_t){malloc(sizeof(answers_problem_t)), 1};
        answers_string_dup(&problems->ptr->at, "");
        answers_string_dup(&problems->ptr->message, "unknown setting; there are none");
        return false;
    }
    *manifest = (answers_manifest_t){};
    answers_string_dup(&manifest->name, "order-key");
    answers_string_dup(&manifest->version, "1.0.0");
    return true;
}

// Finds no key, because another plugin of the route does that.
bool exports_answers_derive(answers_decision_t *decision, answers_string_t *error) {
    decision->tag = ONCEGATE_PLUGIN_TYPES_DECISION_PASS;
    return true;
}

// A value from the response as canonical JSON, or empty if it is missing.
static const char *json(const char *place) {
    answers_string_t pointer;
    answers_string_set(&pointer, place);
    answers_option_string_t found = {};
    oncegate_plugin_answer_body_error_t why;
    if (!oncegate_plugin_answer_json(&pointer, &found, &why) || !found.is_some) return "";
    char *text = malloc(found.val.len + 1);
    memcpy(text, found.val.ptr, found.val.len);
    text[found.val.len] = 0;
    return text;
}

// Says what the response to a payment request means.
bool exports_answers_settle(answers_option_settlement_t *settled, answers_string_t *error) {
    payment_state state = payment_of(json("/state"));
    // For any other state, the route's settings decide.
    *settled = (answers_option_settlement_t){.is_some = state != PAYMENT_UNKNOWN};
    settled->val.keep = true;
    settled->val.meaning = state == PAYMENT_REFUSED ? ONCEGATE_PLUGIN_TYPES_MEANING_RELEASE
                                                    : ONCEGATE_PLUGIN_TYPES_MEANING_STORE;
    if (state == PAYMENT_PENDING) settled->val.retention_ms = (answers_option_u64_t){true, PENDING_MS};
    return true;
}

// Builds the probe request for a payment whose response was lost.
bool exports_answers_ask(answers_question_t *about, answers_option_probe_request_t *asked,
                         answers_string_t *error) {
    char *path = malloc(PAYMENT_PATH(about->key.len));
    payment_path((char *)about->key.ptr, about->key.len, path);
    *asked = (answers_option_probe_request_t){.is_some = true};
    answers_string_dup(&asked->val.method, "GET");
    answers_string_dup(&asked->val.path, path);
    asked->val.headers =
        (answers_list_tuple2_string_string_t){malloc(sizeof *asked->val.headers.ptr), 1};
    answers_string_dup(&asked->val.headers.ptr->f0, "accept");
    answers_string_dup(&asked->val.headers.ptr->f1, "application/json");
    return true;
}

// Reads the response to the probe. Return `never-happened` only if it is certain, because the
// gateway then sends the payment again.
bool exports_answers_judge(answers_question_t *about, answers_finding_t *finding,
                           answers_string_t *error) {
    payment_state state = payment_listed(json(""), json("/0/state"));
    *finding = state == PAYMENT_BOOKED    ? ONCEGATE_PLUGIN_TYPES_FINDING_COMPLETED
               : state == PAYMENT_REFUSED ? ONCEGATE_PLUGIN_TYPES_FINDING_NEVER_HAPPENED
                                          : ONCEGATE_PLUGIN_TYPES_FINDING_UNKNOWN;
    return true;
}
