"""The programs of the README and the manual print what the pages show, with the oldest and the newest pika."""

import subprocess
import sys

import pages
import pytest

import cluster

OLDEST_PIKA = "1.2.0"  # the version in Debian 12
README = pages.sections(cluster.ROOT / "README.md")
TUTORIAL = pages.sections(cluster.ROOT / "docs" / "start" / "tutorial.md")
DEAD_LETTERS = pages.sections(cluster.ROOT / "docs" / "develop" / "dead-letters.md")
DELAYS = pages.sections(cluster.ROOT / "docs" / "develop" / "delays.md")
JOBS = pages.sections(cluster.ROOT / "docs" / "develop" / "jobs.md")
WORK_QUEUES = pages.sections(cluster.ROOT / "docs" / "develop" / "work-queues.md")
CHINESE = pages.sections(cluster.ROOT / "docs" / "start" / "tutorial.zh.md")


@pytest.fixture(scope="module", params=["oldest", "newest"])
def pika_env(request, tmp_path_factory):
    """The environment variables that select a version of pika. The newest is the installed one."""
    if request.param == "newest":
        return {"PYTHONWARNINGS": "ignore:BlockingConnection is deprecated"}  # the application guide explains this warning
    target = tmp_path_factory.mktemp("pika")
    install = [sys.executable, "-m", "pip", "install", "--quiet", "--retries=1", "--target", target, f"pika=={OLDEST_PIKA}"]
    pip = subprocess.run(install, capture_output=True, text=True, check=False)
    if pip.returncode != 0:
        pytest.skip(f"pika {OLDEST_PIKA} could not be installed: {pip.stderr}")
    return {"PYTHONPATH": str(target)}


@pytest.fixture(scope="module")
def machine(pika_env, tmp_path_factory):
    folder = tmp_path_factory.mktemp("pages")
    try:
        m = pages.Machine(cluster.program(folder), folder, pika_env)
    except OSError as e:
        pytest.skip(f"needs a network of its own: {e}")
    m.follow(TUTORIAL["Start a cluster"])
    yield m
    m.close()


def test_the_readmes_program_prints_what_it_shows(machine):
    machine.follow(README["A first message"])


@pytest.mark.parametrize("step", [heading for heading in TUTORIAL if heading[0].isdigit()])
def test_the_tutorials_programs_print_what_it_shows(machine, step):
    machine.follow(TUTORIAL[step])


def test_the_retry_loop_with_a_ttl_queue_prints_what_it_shows(machine):
    machine.follow(DEAD_LETTERS["Retry with a TTL queue"])


@pytest.mark.parametrize("recipe", list(DELAYS))
def test_the_delay_recipes_print_what_they_show(machine, recipe):
    machine.follow(DELAYS[recipe])


def test_the_job_system_prints_what_it_shows(machine):
    machine.follow(JOBS["A job system in one program"])


@pytest.mark.parametrize("feature", list(WORK_QUEUES))
def test_the_work_queue_recipes_print_what_they_show(machine, feature):
    machine.follow(WORK_QUEUES[feature])


def test_the_chinese_tutorial_has_the_same_programs():
    assert list(CHINESE.values()) == list(TUTORIAL.values())
