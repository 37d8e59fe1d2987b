// What the payments service says about a payment. This code does not call the gateway, so it can be
// tested without one.

#ifndef PAYMENT_H
#define PAYMENT_H

#include <stddef.h>

typedef enum {
    PAYMENT_UNKNOWN,
    PAYMENT_BOOKED,  // It was made.
    PAYMENT_PENDING, // It was accepted, and will be made or refused later.
    PAYMENT_REFUSED, // It was not accepted, and never will be.
} payment_state;

// Reads the field `state` of a response. `json` is JSON text: a string with its quotes, or nothing.
payment_state payment_of(const char *json);

// Reads the list of the payments with one key. The service lists a payment before it does anything,
// so an empty list proves that no payment was made. `first` is the state of the first payment.
payment_state payment_listed(const char *list, const char *first);

// Writes the path at which the service lists the payments with this key, as a null-terminated
// string. `path` must have room for `PAYMENT_PATH(len)` bytes.
void payment_path(const char *key, size_t len, char *path);
#define PAYMENT_PATH(len) (32 + 3 * (len))

#endif
