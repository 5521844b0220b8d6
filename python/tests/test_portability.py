"""What macOS and musl need, as far as a Linux machine can check it."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_the_scripts_need_no_option_of_gnu() -> None:
    gnu = re.compile(r"grep -\w*P|realpath|readlink -[fm]|sed -\w*[ir] |stat -c|xargs -\w*r|mapfile|declare -A")
    scripts = [file for file in (ROOT / "scripts").iterdir() if file.is_file()]
    assert scripts and [(file.name, found) for file in scripts for found in gnu.findall(file.read_text())] == []


def test_each_wheel_for_musl_has_its_target() -> None:
    wheels = re.findall(r".*libc: musllinux.*", (ROOT / ".github/workflows/ci.yml").read_text())
    assert wheels and all(re.search(r"target: \w+-unknown-linux-musl", wheel) for wheel in wheels)
