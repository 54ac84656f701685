"""What the command makes of JaCoCo's report."""

from tests.e2e.differential import coverage


def method(name: str, reached: int, missed: int) -> str:
    calls = f'<counter type="METHOD" covered="{int(reached > 0)}" missed="{int(reached == 0)}"/>'
    branches = f'<counter type="BRANCH" covered="{reached}" missed="{missed}"/>' if reached + missed else ""
    return f'<method name="{name}">{branches}{calls}</method>'


def test_only_a_deciding_method_that_is_unreached_and_unexplained_is_reported():
    methods = (
        method("used", 3, 1),
        method("getter", 0, 0),
        method("old", 0, 4),
        method("lambda$added$7", 0, 2),
    )
    report = (
        f'<report><class name="org/apache/kafka/controller/NewManager">{"".join(methods)}</class></report>'
    )

    found = coverage.read(report, "A reason.\n    NewManager.old\n    NewManager.used\n")

    assert found.unexplained == ["NewManager.lambda$added"]
    assert found.outdated == ["NewManager.used"]
    assert "NewManager 3 of 10 30 % 3 of 6 50 %" in " ".join(str(found).split())
