#include "payment.h"

#include <stdio.h>
#include <string.h>

static int failures;

static void check(const char *what, payment_state state, payment_state expected) {
    if (state == expected) return;
    printf("%s: not as expected\n", what);
    failures++;
}

int main() {
    check("booked", payment_of("\"booked\""), PAYMENT_BOOKED);
    check("pending", payment_of("\"pending\""), PAYMENT_PENDING);
    check("busy", payment_of("\"busy\""), PAYMENT_REFUSED);
    check("another state", payment_of("\"lost\""), PAYMENT_UNKNOWN);
    check("an empty list", payment_listed("[]", ""), PAYMENT_REFUSED);
    check("a payment without a state", payment_listed("[{}]", ""), PAYMENT_UNKNOWN);
    check("a payment", payment_listed("[{\"state\":\"booked\"}]", "\"booked\""), PAYMENT_BOOKED);
    check("no list", payment_listed("", ""), PAYMENT_UNKNOWN);

    char path[PAYMENT_PATH(4)];
    payment_path("k- 1", 4, path);
    if (strcmp(path, "/v1/payments?key=k%2D%201") != 0) {
        printf("%s\n", path);
        failures++;
    }
    printf("%d failures\n", failures);
    return failures != 0;
}
