"""Cross-origin resource sharing (CORS) for buckets: the rules that say which web pages may read a bucket's responses.

The rules grant no access, because every request except the preflight must still be signed. To a client without an
access key, a bucket with no matching rule must look exactly like a missing bucket.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, TypeAlias
from xml.etree.ElementTree import Element

from starlette.responses import Response

from ralnode.api import Facts, RalnodeError, Tree
from ralnode_gateway_s3 import xml
from ralnode_gateway_s3.buckets import Buckets
from ralnode_gateway_s3.call import Call, answer
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.facts import to_latin1
from ralnode_gateway_s3.request import S3Request

Rule: TypeAlias = Mapping[str, Sequence[str]]
"""One CORSRule, as the texts of its elements by element name."""

_STORED: Final = "=cors rules"
"""The name under which a bucket's facts hold its rules as JSON."""
_FIELDS: Final = ("ID", "AllowedOrigin", "AllowedMethod", "AllowedHeader", "ExposeHeader", "MaxAgeSeconds")
"""The elements of a rule. A stored rule is one list of texts for each, in this order."""
_METHODS: Final = ("GET", "HEAD", "PUT", "POST", "DELETE")
_XML_BYTES_MAX: Final = 64 * 1024


class Cors:
    """The operations that read, replace and delete a bucket's rules, and the evaluation of those rules for browsers."""

    def __init__(self, tree: Tree, buckets: Buckets) -> None:
        self._tree = tree
        self._buckets = buckets

    async def get(self, call: Call) -> Response:
        await self._buckets.check_plain_request(call)
        if not (rules := _rules_of(await self._buckets.visible_facts(call))):
            raise S3Error("NoSuchCORSConfiguration", "The bucket has no CORS rules")
        elements = [("CORSRule", [(name, text) for name, texts in rule.items() for text in texts]) for rule in rules]
        return answer("CORSConfiguration", elements)

    async def put(self, call: Call) -> Response:
        rules = [_read_rule(each) for each in xml.read(await call.body.read(_XML_BYTES_MAX), "CORSConfiguration")]
        if not rules:
            raise S3Error("MalformedXML", "At least one CORSRule is needed")
        await self._buckets.change(call, partial(_with_rules, rules=rules))
        return Response()

    async def delete(self, call: Call) -> Response:
        await self._buckets.change(call, partial(_with_rules, rules=()))
        return Response(status_code=204)

    async def preflight(self, request: S3Request) -> Response:
        """Answer a browser's OPTIONS request, which is never signed. Raises S3Error if no rule allows it."""
        method = request.headers.get("access-control-request-method", "")
        if not (request.headers.get("origin") and method):
            raise S3Error("BadRequest", "OPTIONS needs the headers Origin and Access-Control-Request-Method")
        names = request.headers.get("access-control-request-headers", "").lower().replace(",", " ").split()
        if not (found := await self._allowing(request, method, names)):
            raise S3Error("AccessForbidden", "No CORS rule allows this request")
        return Response(headers=found)

    async def headers_for(self, request: S3Request) -> dict[str, str]:
        """Return the headers that let a web page read the response to its request, even an error. They are empty if no
        rule matches.
        """
        return await self._allowing(request, request.method, ())

    async def _allowing(self, request: S3Request, method: str, names: Sequence[str]) -> dict[str, str]:
        origin = request.headers["origin"]
        try:
            rules = _rules_of(await self._buckets.facts(await self._tree.resolve(request.bucket)))
        except RalnodeError:
            return {}  # an error would tell an unauthenticated client that the bucket exists
        rule = next((rule for rule in rules if _allows(rule, origin, method, names)), None)
        return _headers(rule, origin, names) if rule and origin else {}


def _allows(rule: Rule, origin: str, method: str, names: Sequence[str]) -> bool:
    return (
        method in rule["AllowedMethod"]
        and any(_matches(pattern, origin) for pattern in rule["AllowedOrigin"])
        and all(any(_matches(pattern.lower(), name) for pattern in rule["AllowedHeader"]) for name in names)
    )


def _matches(pattern: str, text: str) -> bool:
    start, star, end = pattern.partition("*")
    return text.startswith(start) and text[len(start) :].endswith(end) if star else text == pattern


def _headers(rule: Rule, origin: str, names: Sequence[str]) -> dict[str, str]:
    is_for_all = "*" in rule["AllowedOrigin"]
    found = {
        "access-control-allow-origin": "*" if is_for_all else origin,
        "access-control-allow-credentials": "" if is_for_all else "true",  # as S3 does; no cookie counts here
        "access-control-allow-methods": ", ".join(rule["AllowedMethod"]),
        "access-control-allow-headers": ", ".join(names),
        "access-control-expose-headers": ", ".join(rule["ExposeHeader"]),
        "access-control-max-age": "".join(rule["MaxAgeSeconds"]),
        "vary": "Origin, Access-Control-Request-Headers, Access-Control-Request-Method",
    }
    return {name: to_latin1(value) for name, value in found.items() if value}


def _read_rule(element: Element) -> Rule:
    """Parse one CORSRule element. Raises S3Error if it is invalid."""
    if element.tag != "CORSRule" or any(each.tag not in _FIELDS for each in element):
        raise S3Error("MalformedXML", f"Only CORSRules are expected, with {', '.join(_FIELDS)}")
    rule = {name: [(each.text or "").strip() for each in element.findall(name)] for name in _FIELDS}
    if not (rule["AllowedOrigin"] and rule["AllowedMethod"]) or len(rule["ID"]) > 1 or len(rule["MaxAgeSeconds"]) > 1:
        raise S3Error("MalformedXML", "A CORSRule needs origins and methods, and has one ID and MaxAgeSeconds at most")
    if not all(text.isascii() and text.isdigit() for text in rule["MaxAgeSeconds"]):
        raise S3Error("MalformedXML", "MaxAgeSeconds must be a number")
    if not set(rule["AllowedMethod"]) <= set(_METHODS):
        raise S3Error("InvalidRequest", f"AllowedMethod can be {', '.join(_METHODS)}. Nothing was changed")
    if any(text.count("*") > 1 for text in (*rule["AllowedOrigin"], *rule["AllowedHeader"])):
        raise S3Error("InvalidRequest", "An origin or header can have one * at most. Nothing was changed")
    if any("*" in text for text in rule["ExposeHeader"]):
        raise S3Error("InvalidRequest", "ExposeHeader cannot have a *. Nothing was changed")
    return rule


def _rules_of(facts: Facts) -> list[Rule]:
    return [dict(zip(_FIELDS, texts, strict=False)) for texts in json.loads(facts.meta.get(_STORED, "[]"))]


def _with_rules(facts: Facts, rules: Sequence[Rule]) -> Facts:
    meta = {name: value for name, value in facts.meta.items() if name != _STORED}
    if rules:
        meta[_STORED] = json.dumps([[rule[name] for name in _FIELDS] for rule in rules], separators=(",", ":"))
    return replace(facts, meta=meta)
