"""The example of the manual runs as it is printed."""

import os
import pathlib
import re
import subprocess
import sys

import programs
import pytest

import cluster

PAGE = pathlib.Path(__file__).parents[3] / "docs" / "develop" / "amqp10.md"


def test_the_example_prints_its_message(tmp_path):
    pytest.importorskip("proton")
    blocks = dict(re.findall(r"^```(\w+)\n(.*?)^```", PAGE.read_text(), re.MULTILINE | re.DOTALL))
    (tmp_path / "hello.py").write_text(blocks["python"])
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "warren").symlink_to(os.path.abspath(cluster.program(tmp_path)))
    path = os.pathsep.join([str(tmp_path / "bin"), os.path.dirname(sys.executable), os.environ["PATH"]])
    output = subprocess.check_output(["sh", "-ec", blocks["sh"]], cwd=tmp_path, env=os.environ | {"PATH": path}, text=True, timeout=programs.PATIENCE)
    assert output.splitlines()[-1] == "hello"
