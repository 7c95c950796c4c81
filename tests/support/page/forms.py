"""Reads a page's forms as a browser would send them. It shares no code with the page."""

from html.parser import HTMLParser


class _Reader(HTMLParser):
    def __init__(self):
        super().__init__()
        self.forms, self._select, self._text = [], None, None

    def handle_starttag(self, tag, attrs):
        found = dict(attrs)
        if tag == "form":
            self.forms.append((found.get("action"), {}))
        elif tag == "input" and "name" in found and self.forms:
            if found.get("type") not in ("checkbox", "radio") or "checked" in found:
                self.forms[-1][1].setdefault(found["name"], []).append(found.get("value", ""))
        elif tag == "select":
            self._select = found["name"]
        elif tag == "option" and self._select and ("selected" in found or self._select not in self.forms[-1][1]):
            self.forms[-1][1][self._select] = values = [found.get("value", "")]
            self._text = None if "value" in found else values
        elif tag == "textarea":
            self.forms[-1][1][found["name"]] = self._text = [""]

    def handle_data(self, data):
        if self._text:
            self._text[0] += data

    def handle_endtag(self, tag):
        self._text = None
        if tag == "select":
            self._select = None


def forms_to(action, answer, *, once=False):
    """Return the fields of each form that posts to `action`. A field with several values has a list.

    The field `once` is left out unless asked for, so that a result comes without a redirect.
    """
    reader = _Reader()
    reader.feed(answer.text)
    return [
        {name: values if len(values) > 1 else values[0] for name, values in fields.items() if once or name != "once"}
        for target, fields in reader.forms
        if target == action
    ]
