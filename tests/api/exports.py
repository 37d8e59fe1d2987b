"""What cargo-semver-checks does not look for in rustdoc's JSON: changed types, and new exports."""

# The parts of an item that callers depend on, by its kind. A field is its type.
TYPED = {"function": "sig", "constant": "type", "static": "type", "assoc_const": "type", "type_alias": "type"}


class Crate:
    """The items that another crate can name, without the hidden ones."""

    def __init__(self, rustdoc):
        self.index, self.paths = rustdoc["index"], rustdoc["paths"]
        # By path, such as `Guard::lease`: the item, and the path of the type that it belongs to.
        self.items = {}
        # Pairs of a type's former name and its name of today.
        self.renames = set()
        self.entered = []
        self.add_members(self.item(rustdoc["root"]), "")

    def item(self, id):
        return self.index.get(str(id))

    def add_members(self, parent, prefix):
        # A module may export one that it is inside of.
        if parent["id"] in self.entered:
            return
        self.entered.append(parent["id"])
        owner = None if "module" in parent["inner"] else prefix.removesuffix("::")
        for item in self.members(parent):
            if item["visibility"] in ("public", "default") and not is_hidden(item):
                self.add(item, prefix, item["name"], owner)
        self.entered.pop()

    def add(self, item, prefix, name, owner):
        kind, inner = kind_of(item)
        if kind == "use":
            # An item of another crate is not in the index. It is checked in its own crate.
            target = self.item(inner["id"])
            if target is None:
                self.renames.add((inner["name"], inner["source"].split("::")[-1]))
                self.items[prefix + (inner["source"] + "::*" if inner["is_glob"] else inner["name"])] = item, owner
            elif inner["is_glob"]:
                self.add_members(target, prefix)
            elif not is_hidden(target):
                self.add(target, prefix, inner["name"], owner)
            return
        if kind == "type_alias" and "resolved_path" in inner["type"]:
            target = inner["type"]["resolved_path"]
            self.renames.add((name, self.name_of(target)))
            item = self.item(target["id"]) or item
        self.renames.add((name, item["name"]))
        # A function may have the name of a module.
        self.items[prefix + name + ("::" if kind == "module" else "")] = item, owner
        self.add_members(item, f"{prefix}{name}::")

    def members(self, item):
        kind, inner = kind_of(item)
        ids = []
        if kind in ("module", "trait"):
            ids += inner["items"]
        if kind in ("struct", "variant") and isinstance(inner["kind"], dict):
            (fields,) = inner["kind"].values()
            ids += fields["fields"] if isinstance(fields, dict) else fields
        if kind == "enum":
            ids += inner["variants"]
        if kind in ("struct", "enum"):
            for block in map(self.item, inner["impls"]):
                if block["inner"]["impl"]["trait"] is None and not is_hidden(block):
                    ids += block["inner"]["impl"]["items"]
        return filter(None, map(self.item, ids))

    def name_of(self, type):
        """Only the last segment, because a type may move to another module."""
        known = self.paths.get(str(type["id"]))
        return known["path"][-1] if known else type["path"].split("::")[-1]

    def shape(self, node):
        """A type or signature as a flat list of words, without ids and names of parameters."""
        if isinstance(node, list):
            return ["[", *(word for part in node for word in self.shape(part)), "]"]
        if not isinstance(node, dict):
            return [node]
        if "path" in node:
            return [self.name_of(node), *self.shape(node["args"])]
        if "is_c_variadic" in node:
            return self.shape([[type for _, type in node["inputs"]], node["output"]])
        return [word for key, part in node.items() for word in (key, *self.shape(part))]

    def type_of(self, item):
        kind, inner = kind_of(item)
        if kind == "struct_field":
            return self.shape(inner)
        return self.shape(inner[TYPED[kind]]) if kind in TYPED else []


def kind_of(item):
    return next(iter(item["inner"].items()))


def is_hidden(item):
    return {"other": "#[doc(hidden)]"} in item["attrs"]


def changed(old, new, renames):
    """The released items that have another type today, and the re-exports that are gone."""
    for path, (item, _) in old.items.items():
        if path in new.items:
            before, after = old.type_of(item), new.type_of(new.items[path][0])
            is_same = all(a == b or (a, b) in renames for a, b in zip(before, after))
            if not is_same or len(before) != len(after):
                yield f"`{path}` has another type than in the release"
        elif "use" in item["inner"]:
            yield f"`{path}` is no longer exported"


def added(old, new):
    """The new items that would be promised as they are. `old` is None for a new crate."""
    released = old.items if old else {}
    for path, (item, owner) in new.items.items():
        kind, _ = kind_of(item)
        if path in released or kind == "module" or "non_exhaustive" in item["attrs"]:
            continue
        # A new type answers for its members. A released one may gain what `non_exhaustive` leaves room for.
        if owner and owner not in released:
            continue
        if kind in ("struct_field", "variant") and "non_exhaustive" in new.items[owner][0]["attrs"]:
            continue
        yield f"`{path}` is newly exported: make it private, move it to `internal`, or use `#[non_exhaustive]`"
