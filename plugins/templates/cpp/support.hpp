// Strings and lists for the gateway's functions.
//
// Generated code frees what the plugin returns, so make that with `owned` and `list`.

#pragma once

#include "gateway/plugin.h"

#include <cstdlib>
#include <cstring>
#include <initializer_list>
#include <string_view>

using Text = plugin_string_t;

// A borrowed string that is valid during one call.
inline Text borrowed(std::string_view text) {
    return {reinterpret_cast<uint8_t *>(const_cast<char *>(text.data())), text.size()};
}

// A string that the generated code frees.
inline Text owned(std::string_view text) {
    Text copy;
    plugin_string_dup_n(&copy, text.data(), text.size());
    return copy;
}

template <class List, class Item> List list(std::initializer_list<Item> items) {
    auto *copy = static_cast<Item *>(std::malloc(items.size() * sizeof(Item)));
    std::memcpy(copy, items.begin(), items.size() * sizeof(Item));
    return {copy, items.size()};
}

std::string_view view(const auto &bytes) {
    return {reinterpret_cast<const char *>(bytes.ptr), bytes.len};
}
