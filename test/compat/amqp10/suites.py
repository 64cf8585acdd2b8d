"""The test suites of two Go clients, which run unmodified. As a program, it downloads and compiles them."""

import dataclasses
import pathlib
import subprocess

BINARIES = pathlib.Path(__file__).parent / "drivers" / "go"


@dataclasses.dataclass
class Suite:
    module: str
    package: str

    @property
    def binary(self) -> pathlib.Path:
        return BINARIES / (self.module.rpartition("/")[2] + ".test")

    @property
    def root(self) -> pathlib.Path:
        """The module's directory in Go's cache, which escapes capital letters."""
        cache = subprocess.check_output(["go", "env", "GOMODCACHE"], text=True).strip()
        return pathlib.Path(cache, "".join("!" + c.lower() if c.isupper() else c for c in self.module))

    def build(self) -> None:
        BINARIES.mkdir(exist_ok=True)
        subprocess.run(["go", "mod", "download", self.module], cwd="/", check=True)
        subprocess.run(["go", "test", "-c", "-vet=off", "-o", self.binary.resolve(), self.package], cwd=self.root, check=True)


RABBITMQ = Suite("github.com/rabbitmq/rabbitmq-amqp-go-client@v0.4.0", "./pkg/rabbitmqamqp")
AZURE = Suite("github.com/Azure/go-amqp@v1.7.0", ".")

if __name__ == "__main__":
    RABBITMQ.build()
    AZURE.build()
