"""image.py ARCHIVE TAG PROGRAM PATH [BASE] writes an image with PROGRAM at PATH, on top of the archive BASE if given."""

import hashlib
import io
import json
import sys
import tarfile
from pathlib import Path
from typing import Any


def tar(files: dict[str, bytes]) -> bytes:
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o755
            archive.addfile(entry, io.BytesIO(content))
    return out.getvalue()


def read_image(path: str) -> tuple[dict[str, Any], dict[str, bytes]]:
    """Returns an image's configuration and its layers."""
    with tarfile.open(path) as archive:
        manifest = json.load(archive.extractfile("manifest.json"))[0]
        config = json.load(archive.extractfile(manifest["Config"]))
        config.pop("history", None)
        return config, {name: archive.extractfile(name).read() for name in manifest["Layers"]}


def main(archive: str, tag: str, program: str, path: str, base: str = "") -> None:
    empty = {
        "os": "linux",
        "architecture": "amd64",
        "config": {"Entrypoint": [path]},
        "rootfs": {"type": "layers", "diff_ids": []},
    }
    config, layers = read_image(base) if base else (empty, {})
    top = tar({path.lstrip("/"): Path(program).read_bytes()})
    layers[f"layer{len(layers)}.tar"] = top
    config["rootfs"]["diff_ids"].append("sha256:" + hashlib.sha256(top).hexdigest())
    manifest = [{"Config": "config.json", "RepoTags": [tag], "Layers": list(layers)}]
    index = {"config.json": json.dumps(config).encode(), "manifest.json": json.dumps(manifest).encode()}
    Path(archive).write_bytes(tar(layers | index))


if __name__ == "__main__":
    main(*sys.argv[1:])
