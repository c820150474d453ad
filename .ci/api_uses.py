"""Turns rustdoc's JSON of a crate into Rust that uses all of its public API, one use in each line.

A line calls a function, needs an impl or an auto trait, matches an enum or implements a trait. It is as generic as the
item allows, and has only the item's own bounds. So the compiler decides whether a later version still fits.
"""

import json
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

Json = Any


class Private(Exception):
    """Users cannot name this type or trait."""


def tagged(value: Json) -> tuple[str, Json]:
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


class Crate:
    def __init__(self, file: Path, foreign: Callable[[tuple[str, ...]], str | None]) -> None:
        """`foreign` returns the public path of another crate's item, from the path of its definition."""
        self.json = json.loads(file.read_text(encoding="utf-8"))
        self.foreign = foreign
        root = self.item(self.json["root"])
        self.exports = sorted(self.walk(root, root["name"]), key=lambda export: (len(export[0]), export[0]))
        self.names = {number: path for path, number in reversed(self.exports)}

    def item(self, number: int | None) -> Json:
        return self.json["index"].get(str(number))

    def inner(self, number: int | None, kind: str) -> Json:
        return (self.item(number) or {"inner": {}})["inner"].get(kind)

    def walk(self, module: Json, prefix: str) -> Iterator[tuple[str, int]]:
        for item in map(self.item, module["inner"]["module"]["items"]):
            use = item["inner"].get("use")
            number, name = (use["id"], use["name"]) if use else (item["id"], item["name"])
            if item["visibility"] != "public" or not name:
                continue
            path = prefix if use and use["is_glob"] else f"{prefix}::{name}"
            yield path, number
            if self.inner(number, "module"):
                yield from self.walk(self.item(number), path)

    def name(self, number: int) -> str:
        found = self.json["paths"].get(str(number))
        name = self.names.get(number) or (found and found["crate_id"] and self.foreign(tuple(found["path"])))
        if not name:
            raise Private
        return str(name)


@dataclass
class Writer:
    """Writes types and bounds as Rust."""

    crate: Crate
    # Replacements for parameters, and for their associated types.
    known: dict[str, str] = field(default_factory=dict)
    # The name for a lifetime that was left out.
    elided: str = "'_"
    # True in the type of a `let`, where `_` can stand for a private type.
    infers: bool = False

    def type(self, value: Json) -> str:
        try:
            return self.exact(value)
        except Private:
            if self.infers:
                return "_"
            raise

    def exact(self, value: Json) -> str:
        kind, of = tagged(value)
        match kind:
            case "resolved_path":
                return self.path(of)
            case "generic" | "primitive":
                return "!" if of == "never" else self.known.get(of, str(of))
            case "tuple":
                return f"({''.join(self.type(part) + ',' for part in of)})"
            case "slice":
                return f"[{self.type(of)}]"
            case "array":
                return f"[{self.type(of['type'])}; {of['len']}]"
            case "borrowed_ref":
                return f"&{self.lifetime(of['lifetime'])} {'mut ' * of['is_mutable']}({self.type(of['type'])})"
            case "impl_trait" if not self.infers:
                return f"impl {self.bounds(of)}"
            case "dyn_trait":
                traits = [self.binder(each) + self.path(each["trait"]) for each in of["traits"]]
                return "dyn " + " + ".join(filter(None, [*traits, of["lifetime"]]))
            case "function_pointer":
                inputs = [each for _, each in of["sig"]["inputs"]]
                return f"{self.binder(of)}fn{self.call(inputs, of['sig']['output'])}"
            case "qualified_path":
                return self.projection(of)
        raise Private

    def projection(self, of: Json) -> str:
        owner, last = of["self_type"].get("generic"), of["name"] + self.arguments(of["args"])
        if f"{owner}::{of['name']}" in self.known:
            return self.known[f"{owner}::{of['name']}"]
        if owner and owner not in self.known and not of["trait"]["path"]:
            return f"{owner}::{last}"
        trait = self.known.get("trait") if owner == "Self" and not of["trait"]["path"] else None
        return f"<{self.exact(of['self_type'])} as {trait or self.path(of['trait'])}>::{last}"

    def lifetime(self, name: str | None) -> str:
        return self.elided if name in (None, "'_") else self.known.get(str(name), str(name))

    def path(self, path: Json, more: tuple[str, ...] = ()) -> str:
        alias = self.crate.inner(path["id"], "type_alias")
        if not alias or path["id"] in self.crate.names:
            return self.crate.name(path["id"]) + self.arguments(path["args"], more)
        given = self.listed(path["args"]["angle_bracketed"]) if path["args"] else []
        inside = replace(self, known={})
        for at, parameter in enumerate(alias["generics"]["params"]):
            default = tagged(parameter["kind"])[1].get("default")
            inside.known[parameter["name"]] = given[at] if at < len(given) else inside.type(default or "infer")
        return inside.type(alias["type"])

    def arguments(self, value: Json, more: tuple[str, ...] = ()) -> str:
        kind, of = tagged(value or "none")
        if kind == "parenthesized":
            return self.call(of["inputs"], of["output"])
        return angled([*(self.listed(of) if of else []), *more])

    def listed(self, arguments: Json) -> list[str]:
        writers: dict[str, Callable[[Json], str]] = {
            "type": self.type,
            "lifetime": self.lifetime,
            "const": lambda constant: constant["expr"],
        }
        parts = [writers[kind](of) for kind, of in map(tagged, arguments["args"])]
        for constraint in arguments["constraints"]:
            kind, of = tagged(constraint["binding"])
            parts.append(constraint["name"] + (f" = {self.type(of['type'])}" if kind == "equality" else f": {self.bounds(of)}"))
        return parts

    def call(self, inputs: list[Json], output: Json) -> str:
        inside = replace(self, elided="'_")
        return f"({', '.join(map(inside.type, inputs))})" + (f" -> ({inside.type(output)})" if output else "")

    def binder(self, of: Json) -> str:
        names = [parameter["name"] for parameter in of["generic_params"]]
        return f"for{angled(names)} " if names else ""

    def bounds(self, bounds: list[Json]) -> str:
        parts = [of for kind, of in map(tagged, bounds) if kind == "outlives"]
        for of in (of for kind, of in map(tagged, bounds) if kind == "trait_bound"):
            parts.insert(0, self.binder(of) + "?" * (of["modifier"] == "maybe") + self.path(of["trait"]))
        return " + ".join(parts)

    def generics(self, generics: Json) -> tuple[list[str], list[str]]:
        """Returns the parameters and the predicates."""
        names, left = [], self.fix_all(generics)
        predicates = [f"{self.binder(of)}{self.type(of['type'])}: {self.bounds(of['bounds'])}" for of in left]
        for parameter in generics["params"]:
            name, (kind, of) = parameter["name"], tagged(parameter["kind"])
            predicates += [f"{name}: {longer}" for longer in of.get("outlives", [])]
            if name not in self.known and not of.get("is_synthetic"):
                names.append(f"const {name}: {self.type(of['type'])}" if kind == "const" else name)
        return names, predicates

    def fix_all(self, generics: Json) -> list[Json]:
        """Fixes the parameters that have private bounds. Returns the other predicates."""
        predicates = [
            {"type": {"generic": parameter["name"]}, "bounds": of["bounds"], "generic_params": []}
            for parameter in generics["params"]
            if (of := parameter["kind"].get("type")) and not of["is_synthetic"]
        ]
        predicates += [of for kind, of in map(tagged, generics["where_predicates"]) if kind == "bound_predicate"]
        return [each for each in predicates if each["bounds"] and not self.fix(each)]

    def fix(self, predicate: Json) -> bool:
        """Replaces a parameter that has a private bound with a type that meets it, as users must."""
        name, bound = predicate["type"].get("generic"), predicate["bounds"][0].get("trait_bound")
        trait = bound and bound["trait"]["id"] not in self.crate.names and self.crate.inner(bound["trait"]["id"], "trait")
        for impl in (self.crate.inner(number, "impl") for number in (trait["implementations"] if name and trait else [])):
            if '"generic"' not in json.dumps(impl["for"]):
                inside = Writer(self.crate, {"Self": self.type(impl["for"])})
                self.known[name] = inside.known["Self"]
                for item in map(self.crate.item, impl["items"]):
                    if of := item["inner"].get("assoc_type"):
                        with suppress(Private):
                            self.known[f"{name}::{item['name']}"] = inside.type(of["type"])
                return True
        return False


def header(name: str, names: list[str], inputs: list[str], predicates: list[str], output: str = "") -> str:
    where = f" where {', '.join(predicates)}" if predicates else ""
    return f"fn {name}{angled(names)}({', '.join(inputs)}){output}{where}"


def bare(names: list[str], lifetimes: bool = True) -> list[str]:
    """Returns parameters as arguments."""
    return [name.removeprefix("const ").partition(":")[0] for name in names if lifetimes or name[0] != "'"]


def holds(names: list[str], predicates: list[str], claim: str) -> str:
    """Compiles if the claim follows from the predicates."""
    names = ["'e", *names] if "'e " in claim or "'e>" in claim or "'e," in claim else names
    needs, has = header("needs", names, [], [*predicates, claim]), header("has", names, [], predicates)
    return f"{needs} {{}} {has} {{ needs::<{', '.join(bare(names, lifetimes=False))}>() }}"


def calls(writer: Writer, path: str, function: Json, names: list[str], predicates: list[str]) -> Iterator[str]:
    """Calls a function. `names` and `predicates` are those of its impl or trait."""
    own, bounds = writer.generics(function["generics"])
    names, predicates = sorted(names + own, key=lambda name: name[0] != "'"), predicates + bounds
    inputs = [f"a{at}: {writer.type(of)}" for at, (_, of) in enumerate(function["sig"]["inputs"])]
    passed = f"({', '.join(each.partition(':')[0] for each in inputs)})"
    output, is_async = function["sig"]["output"] or {"tuple": []}, function["header"]["is_async"]
    own = bare(own, lifetimes=False)
    head = "async " * is_async + "const " * function["header"]["is_const"] + header("f", names, inputs, predicates)
    for call in {path + passed, f"{path}::{angled(own)}{passed}" if own else path + passed}:
        result = replace(writer, infers=True).type(output)
        yield f"{head} {{ let r: {result} = {call}{'.await' * is_async}; std::mem::forget(r) }}"
    if is_async or "impl_trait" in output:
        # The auto traits of such a result are not in the signature.
        sent = [*predicates, *(f"{name}: Send + Sync" for name in names if name.isidentifier())]
        inputs = [each.replace(": impl ", ": impl Send + Sync + ") for each in inputs]
        yield f"{header('f', names, inputs, sent)} {{ let _: &dyn Send = &{path}{passed}; }}"
        if not is_async:
            yield f"{header('f', names, inputs, sent, ' -> ' + writer.type(output))} {{ {path}{passed} }}"


def of_trait_impl(crate: Crate, impl: Json) -> Iterator[str]:
    writer = Writer(crate, elided="'e")
    writer.fix_all(impl["generics"])
    writer.known["Self"] = writer.type(impl["for"])
    writer.known["trait"] = writer.path(impl["trait"])
    names, predicates = writer.generics(impl["generics"])
    if impl["is_synthetic"]:
        # The impl of an auto trait lacks the bounds of its type.
        predicates += writer.generics(tagged(crate.item(impl["for"]["resolved_path"]["id"])["inner"])[1]["generics"])[1]
    yield holds(names, predicates, f"{writer.known['Self']}: {writer.known['trait']}")
    for item in map(crate.item, impl["items"]):
        if of := item["inner"].get("assoc_type"):
            with suppress(Private):
                trait = writer.path(impl["trait"], (f"{item['name']} = {writer.type(of['type'])}",))
                yield holds(names, predicates, f"{writer.known['Self']}: {trait}")


def of_member(crate: Crate, impl: Json, item: Json) -> Iterator[str]:
    writer, (kind, of) = Writer(crate), tagged(item["inner"])
    # A private bound of the impl or of the method can fix a parameter of `Self`.
    writer.fix_all(impl["generics"])
    if kind == "function":
        writer.fix_all(of["generics"])
    writer.known["Self"] = writer.type(impl["for"])
    names, predicates = writer.generics(impl["generics"])
    path = f"<{writer.known['Self']}>::{item['name']}"
    if kind == "function":
        yield from calls(writer, path, of, names, predicates)
    else:
        yield f"{header('f', names, [], predicates)} {{ let _: {writer.type(of['type'])} = {path}; }}"


def of_type(crate: Crate, path: str, item: Json) -> Iterator[str]:
    """Uses the default parameters, the fields and the variants."""
    writer, (kind, of) = Writer(crate), tagged(item["inner"])
    names, predicates = writer.generics(of["generics"])
    whole = writer.known["Self"] = path + angled(bare(names))
    head = header("f", names, [f"x: &{whole}"], predicates)

    def pattern(path: str, item: Json, shape: Json) -> tuple[str, str]:
        numbers = shape["fields"] if isinstance(shape, dict) else shape or []
        fields = [each for each in map(crate.item, numbers) if kind == "enum" or each["visibility"] == "public"]
        rest = ".." * (len(fields) < len(numbers) or "non_exhaustive" in item["attrs"])
        bound = "".join(f"{each['name']}: v{each['name']}, " for each in fields)
        types = [replace(writer, infers=True).type(each["inner"]["struct_field"]) for each in fields]
        return f"{path} {{ {bound}{rest} }}", "".join(f"let _: &({to}) = v{each['name']}; " for each, to in zip(fields, types))

    if kind == "struct" and (used := pattern(path, item, tagged(of["kind"])[1]))[0] != f"{path} {{ .. }}":
        yield f"{head} {{ let {used[0]} = x; {used[1]}}}"
    variants = [crate.item(number) for number in of.get("variants", [])]
    for variant in variants:
        used = pattern(f"{path}::{variant['name']}", variant, tagged(variant["inner"]["variant"]["kind"])[1])
        yield f"{head} {{ if let {used[0]} = x {{ {used[1]}}} }}"
    if variants and "non_exhaustive" not in item["attrs"]:
        yield f"{head} {{ match x {{ {''.join(f'{path}::' + each['name'] + ' { .. } => {} ' for each in variants)}}} }}"
    if kind == "type_alias":
        yield f"{head} {{ let _: &({replace(writer, infers=True).type(of['type'])}) = x; }}"
    for parameter in of["generics"]["params"]:
        if default := tagged(parameter["kind"])[1].get("default"):
            writer.known[parameter["name"]] = writer.type(default)
    if (required := [name for name in names if name not in writer.known]) != names:
        filled = path + angled([writer.known.get(name, name) for name in bare(names)])
        short = header("f", required, [f"x: &{path}{angled(bare(required))}"], writer.generics(of["generics"])[1])
        yield f"{short} {{ let _: &{filled} = x; }}"


def of_trait(crate: Crate, path: str, trait: Json) -> Iterator[str]:
    """Calls the methods of a trait, and implements it with and without those that it provides."""
    writer = Writer(crate)
    names, predicates = writer.generics(trait["generics"])
    whole = path + angled(bare(names))
    yield header("f", names, [f"_: &dyn {whole}"], predicates) + " {}"
    items = [crate.item(number) for number in trait["items"]]
    for item in items:
        if function := item["inner"].get("function"):
            with suppress(Private):
                caller = Writer(crate, {"Self": "Z", "trait": whole})
                outer = [*names, "Z"], [*predicates, f"Z: {whole}"]
                yield from calls(caller, f"<Z as {whole}>::{item['name']}", function, *outer)
    supertraits = writer.bounds(trait["bounds"])
    yield holds([*names, "Z"], [*predicates, f"Z: {whole}"], f"Z: {supertraits}")
    for everything in (False, True):
        members = []
        for item in items:
            name, (kind, of) = item["name"], tagged(item["inner"])
            if kind == "assoc_type":
                own = angled(writer.generics(of["generics"])[0])
                members.append(f"type {name}{own} = <Z as {whole}>::{name}{own};")
            elif kind == "assoc_const" and (everything or not of["value"]):
                members.append(f"const {name}: {writer.type(of['type'])} = <Z as {whole}>::{name};")
            elif kind == "function" and (everything or not of["has_body"]):
                inputs = [f"{'self' if each == 'self' else '_'}: {writer.type(to)}" for each, to in of["sig"]["inputs"]]
                output = writer.type(of["sig"]["output"] or {"tuple": []})
                body = "std::future::pending()" if output.startswith("impl ") else "loop {}"
                own_names, own_predicates = writer.generics(of["generics"])
                head = header(name, own_names, inputs, own_predicates, f" -> {output}")
                members.append(f"{'async ' * of['header']['is_async']}{head} {{ {body} }}")
        where = ", ".join([*predicates, f"Z: {whole}", f"Self: {supertraits}"])
        yield f"struct X<Z>(Z); impl{angled([*names, 'Z'])} {whole} for X<Z> where {where} {{ {' '.join(members)} }}"


def groups(crate: Crate) -> Iterator[Iterator[str]]:
    """Yields the uses of each item. They end early at a private name."""
    for number, path in crate.names.items():
        item = crate.item(number) or {"inner": "foreign"}
        kind, of = tagged(item["inner"])
        if kind == "function":
            yield calls(Writer(crate), path, of, [], [])
        elif kind == "trait":
            yield of_trait(crate, path, of)
        elif kind in ("struct", "enum", "type_alias"):
            yield of_type(crate, path, item)
        elif kind == "constant":
            yield iter([f"const _: {Writer(crate).type(of['type'])} = {path};"])
    for impl in (item["inner"]["impl"] for item in crate.json["index"].values() if "impl" in item["inner"]):
        if not impl["trait"]:
            members = map(crate.item, impl["items"])
            yield from (of_member(crate, impl, item) for item in members if item["visibility"] == "public")
        elif not impl["is_negative"] and not impl["blanket_impl"] and impl["trait"]["path"] != "Drop":
            yield of_trait_impl(crate, impl)


def uses(crate: Crate) -> set[str]:
    lines = {f"use {path} as _;" for path, _ in crate.exports}
    for group in groups(crate):
        with suppress(Private):
            lines.update(f"const _: () = {{ {line} }};" for line in group)
    return lines
