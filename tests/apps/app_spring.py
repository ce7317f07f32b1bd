"""The web service of the Spring Boot shop in tests/spring/shop."""

import subprocess
from pathlib import Path
from xml.etree import ElementTree

from servers import ROOT, environment

CHEAP_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def maven(folder: Path, *arguments: str, **variables: str) -> None:
    adapter = ElementTree.parse(ROOT / "net/spring/pom.xml")
    properties = {
        "shop.palisade": adapter.findtext("{*}version"),
        "shop.boot": adapter.findtext("{*}properties/{*}boot4.version"),
        "shop.shedlock": adapter.findtext("{*}properties/{*}shedlock.version"),
        "shop.target": folder,
        "maven.test.skip": "true",
        "maven.compiler.failOnWarning": "true",
    }
    command = ["mvn", "-B", "-q", "-PWeb", *(f"-D{name}={value}" for name, value in properties.items()), *arguments]
    env = environment(MAVEN_OPTS=" ".join(CHEAP_JVM), **variables)
    subprocess.run(command, cwd=ROOT / "tests/spring", env=env, check=True)


def build(folder: Path) -> list[str | Path]:
    maven(folder, "-DskipTests", "package")
    return ["java", *CHEAP_JVM, "-Xmx256m", "-cp", folder / "*", "shop.web.WebShop"]


def unit_tests(folder: Path, variables: dict[str, str]) -> None:
    maven(folder, "test", **variables)
    assert list(folder.glob("surefire-reports/TEST-*.xml")), "no test has run"
