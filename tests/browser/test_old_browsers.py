"""The page's scripts need nothing that Safari 15.4 lacks."""

import re
from pathlib import Path

import ralnode_ui_web

SCRIPT_IMITATES_SAFARI_15 = """
  window.FormData = class extends FormData { constructor(form) { super(form); } };
  delete HTMLFormElement.prototype.requestSubmit;
"""


def test_buttons_and_drags_work_without_the_newer_form_functions(page, cluster):
    page.add_init_script(SCRIPT_IMITATES_SAFARI_15)
    page.reload()
    for name in ("outer", "inner"):
        page.locator("summary.tool", has_text="New folder").click()
        page.fill("#new-folder", name)
        page.locator(".in-row button[value=folder]").click()
        page.get_by_text(f"Made the folder {name}").wait_for(timeout=10_000)
    page.drag_and_drop(".file[data-path=inner]", ".file[data-path=outer]")
    page.get_by_text("Moved inner to outer").wait_for(timeout=10_000)


def test_no_script_has_a_lookbehind_which_would_be_a_syntax_error():
    scripts = list(Path(ralnode_ui_web.__file__).with_name("static").glob("*.js"))
    assert scripts
    assert [script.name for script in scripts if re.search(r"\(\?<[=!]", script.read_text())] == []
