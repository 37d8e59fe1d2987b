#include "payment.h"

#include <string.h>

payment_state payment_of(const char *json) {
    if (strcmp(json, "\"booked\"") == 0) return PAYMENT_BOOKED;
    if (strcmp(json, "\"pending\"") == 0) return PAYMENT_PENDING;
    if (strcmp(json, "\"busy\"") == 0) return PAYMENT_REFUSED;
    return PAYMENT_UNKNOWN;
}

payment_state payment_listed(const char *list, const char *first) {
    return strcmp(list, "[]") == 0 ? PAYMENT_REFUSED : payment_of(first);
}

static bool is_plain(char c) {
    return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

void payment_path(const char *key, size_t len, char *path) {
    static constexpr char START[] = "/v1/payments?key=";
    static constexpr char DIGITS[] = "0123456789ABCDEF";
    memcpy(path, START, sizeof START - 1);
    path += sizeof START - 1;
    for (size_t i = 0; i < len; i++) {
        unsigned char byte = key[i];
        if (is_plain(key[i])) {
            *path++ = key[i];
        } else {
            *path++ = '%';
            *path++ = DIGITS[byte >> 4];
            *path++ = DIGITS[byte & 15];
        }
    }
    *path = 0;
}
