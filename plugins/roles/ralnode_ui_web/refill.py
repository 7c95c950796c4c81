"""Puts what a visitor has sent back into a form that returns with an error or a question.

`Replies.page` passes every such page through `refill`, so a template only states the defaults of its fields. Otherwise
a forgotten field would fall back to its default, which is often the more open choice.

The refusal's paragraph moves from the top of the page into that form, and there to the field that has caused it.

A secret is never sent back. It is a password field, or a field with the attribute `data-secret`. If an optional secret
was dropped, the form remembers that, and `check_secrets` refuses it until the secret is typed again or given up.

The patterns rely on the page's own templates: attributes have double quotes, and autoescaping leaves neither quotes nor
angle brackets in users' text.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from functools import partial
from html import unescape
from typing import Final
from urllib.parse import unquote

from markupsafe import escape

from ralnode.api import UsageError
from ralnode.api.errors import concerning

Fields = Mapping[str, Sequence[str]]
"""The values of a form's fields, by name."""

_FORM: Final = re.compile(r'<form\b[^>]*\saction="([^"]*)"[^>]*>.*?</form>', re.DOTALL)
_INPUT: Final = re.compile(r"<input\b[^>]*>")
_SELECT: Final = re.compile(r"(<select\b[^>]*>)(.*?)(?=</select>)", re.DOTALL)
_OPTION: Final = re.compile(r"(<option\b[^>]*>)([^<]*)")
_TEXTAREA: Final = re.compile(r"(<textarea\b[^>]*>)[^<]*")
_ATTRIBUTE: Final = re.compile(r'\s([\w-]+)(?:="([^"]*)")?')

_PROBLEM: Final = re.compile(r'<p class="problem" role="alert">(.*?)</p>', re.DOTALL)
_CONTROL: Final = re.compile(r"<(?:input|select|textarea)\b[^>]*>")
_ROW_END: Final = re.compile(r"</p>|(?=</(?:div|fieldset|form)>)")
"""The end of the element that holds a control with its label, or else of the form."""

ONCE_FIELD: Final = "once"
"""The hidden field by which `submissions.py` recognises a repeated form."""
_EARLIER_PREFIX: Final = "was_"
"""The start of the hidden fields that hold what the form showed at first. They are the only hidden ones to be refilled."""
_REPEAT_FIELD: Final = "again"
"""The field in which the visitor repeats the field `password`."""
_DROPPED_FIELD: Final = "dropped"
"""The hidden field that names an optional secret which the visitor had typed."""
_WITHOUT_FIELD: Final = "without"
"""The checkbox with which the visitor gives up such a secret."""


def mark_forms(html: str, mark: str) -> str:
    """Return a page in which every form that can be posted has `mark` in the field `once`, except for uploads."""
    field = f'<input type="hidden" name="{ONCE_FIELD}" value="{mark}"></form>'

    def add_field(form: re.Match[str]) -> str:
        is_posted = 'method="post"' in form[0] and 'enctype="' not in form[0]
        return form[0].removesuffix("</form>") + field if is_posted else form[0]

    return _FORM.sub(add_field, html)


def refill(html: str, path: str, sent: Fields, wrong_field: str | None = None) -> str:
    """Return a page in which the form that was posted to `path` shows the fields that were sent, and the refusal.

    If several forms post to that path, their hidden fields tell them apart. `wrong_field` names the field that has
    caused the refusal. It is "" if that is not known, and None if no field is to blame.
    """
    forms = [form for form in _FORM.finditer(html) if unquote(unescape(form[1])) == path]
    if len(forms) > 1:
        forms = [form for form in forms if _has_sent_hidden_fields(form[0], sent)]
    if not forms:
        return html
    filled = _INPUT.sub(partial(_fill_input, sent), forms[0][0])
    filled = _SELECT.sub(partial(_fill_select, sent), filled)
    filled = _TEXTAREA.sub(partial(_fill_textarea, sent), filled)
    before = html[: forms[0].start()]
    problem = _PROBLEM.search(before)
    if problem and _visible_controls(filled):  # a lone button may belong to another row, or be folded away
        before = before.replace(problem[0], "", 1)
        filled = _with_problem(filled, problem[1], wrong_field)
    return before + filled + html[forms[0].end() :]


def check_secrets(sent: Fields) -> None:
    """Raise UsageError if a form has lost a secret that the visitor has neither typed again nor given up."""
    for name in sent.get(_DROPPED_FIELD, ()):
        if not any(sent.get(name, ())) and name not in sent.get(_WITHOUT_FIELD, ()):
            with concerning(name):
                raise UsageError(f"type the {name[:40]} again, or tick the box below it. Nothing was changed")


def _with_problem(form: str, problem: str, wrong_field: str | None) -> str:
    """Put a refusal below its field, or else at the top of the form. The focus brings it into sight."""
    control = _find_control(form, wrong_field)
    start = '<p class="problem" role="alert" id="problem"'
    if control is None:
        return form.replace(">", f'>{start} tabindex="-1" autofocus>{problem}</p>', 1)
    described_by = f"problem {_attributes(control[0]).get('aria-describedby', '')}".strip()
    tag = f'{_without(control[0], "aria-describedby")[:-1]} aria-invalid="true" aria-describedby="{described_by}">'
    rest = _ROW_END.sub(lambda end: f"{end[0]}{start}>{problem}</p>", form[control.end() :], count=1)
    unfocused = _CONTROL.sub(lambda each: _without(each[0], "autofocus"), form[: control.start()])
    return unfocused + _with_flag(tag, "autofocus", is_set=True) + rest


def _find_control(form: str, name: str | None) -> re.Match[str] | None:
    """Return the visible control of this name. If a field is to blame and the form has only one for text, it is that one."""
    visible = _visible_controls(form)
    for control in visible:
        if name and _attributes(control[0]).get("name") == name:
            return control
    typed = [each for each in visible if _attributes(each[0]).get("type") not in ("checkbox", "radio")]
    return typed[0] if len(typed) == 1 and name is not None else None


def _visible_controls(form: str) -> list[re.Match[str]]:
    return [each for each in _CONTROL.finditer(form) if _attributes(each[0]).get("type") != "hidden"]


def _has_sent_hidden_fields(form: str, sent: Fields) -> bool:
    inputs = map(_attributes, _INPUT.findall(form))
    return all(each["value"] in sent.get(each["name"], ()) for each in inputs if each.get("type") == "hidden")


def _fill_input(sent: Fields, found: re.Match[str]) -> str:
    tag = found[0]
    attributes = _attributes(tag)
    name, kind = attributes.get("name", ""), attributes.get("type")
    if kind in ("checkbox", "radio"):
        return _with_flag(tag, "checked", is_set=attributes.get("value", "on") in sent.get(name, ()))
    if kind == "password" or "data-secret" in attributes:
        return tag + _ask_again(attributes, sent)
    if not sent.get(name) or (kind == "hidden" and not name.startswith(_EARLIER_PREFIX)):
        return tag
    return f'{_without(tag, "value")[:-1]} value="{escape(sent[name][0])}">'


def _ask_again(attributes: Mapping[str, str], sent: Fields) -> str:
    """Return the controls that follow a secret's field. The browser itself asks for a required secret."""
    name = attributes["name"]
    if "required" in attributes or name == _REPEAT_FIELD:
        return ""
    is_typed = any(sent.get(name, ())) or (name == "password" and any(sent.get(_REPEAT_FIELD, ())))
    if not is_typed and name not in sent.get(_DROPPED_FIELD, ()):
        return ""
    checked = " checked" if not is_typed and name in sent.get(_WITHOUT_FIELD, ()) else ""
    label = escape(attributes.get("data-without", f"Go on without a {name}"))
    return (
        f'<input type="hidden" name="{_DROPPED_FIELD}" value="{name}">'
        f'<p class="warned">Type the {name} again, because the page never sends it back.</p>'
        f'<label><input type="checkbox" name="{_WITHOUT_FIELD}" value="{name}"{checked}> {label}</label>'
    )


def _fill_select(sent: Fields, found: re.Match[str]) -> str:
    chosen = sent.get(_attributes(found[1]).get("name", ""))
    if not chosen:
        return found[0]

    def fill_option(option: re.Match[str]) -> str:
        value = _attributes(option[1]).get("value", unescape(option[2]))
        return _with_flag(option[1], "selected", is_set=value in chosen) + option[2]

    return found[1] + _OPTION.sub(fill_option, found[2])


def _fill_textarea(sent: Fields, found: re.Match[str]) -> str:
    typed = sent.get(_attributes(found[1]).get("name", ""))
    return f"{found[1]}{escape(typed[0])}" if typed else found[0]


def _attributes(tag: str) -> dict[str, str]:
    return {name: unescape(value) for name, value in _ATTRIBUTE.findall(tag)}


def _without(tag: str, name: str) -> str:
    return _ATTRIBUTE.sub(lambda attribute: "" if attribute[1] == name else attribute[0], tag)


def _with_flag(tag: str, name: str, *, is_set: bool) -> str:
    plain = _without(tag, name)
    return f"{plain[:-1]} {name}>" if is_set else plain
