"""What differs between languages: their names, their kernels and how to set a variable."""

from __future__ import annotations

import json
import os
import re
import shutil
import sys
import zipfile
from typing import Any

from jupyter_client.kernelspec import KernelSpec, KernelSpecManager  # type: ignore[import-not-found]

ALIASES = {"js": "javascript", "ts": "typescript", "py": "python", "python3": "python", "sh": "bash"}
PACKAGES = {
    "python": "ipykernel",
    "r": "r-irkernel (conda) or IRkernel (CRAN)",
    "bash": "bash_kernel",
    "javascript": "deno (conda)",
    "typescript": "deno (conda)",
    "java": "jjava (pip) and openjdk (conda)",
}


class RefusedError(Exception):
    """A request that cannot be served, with its HTTP status."""

    def __init__(self, message: str, status: int = 400) -> None:
        super().__init__(message)
        self.status = status


def normalize(language: str | None) -> str:
    name = (language or "python").strip().lower()
    return ALIASES.get(name, name)


def installed() -> dict[str, Any]:
    """Returns a kernelspec for each language. It looks again each time, to find new packages."""
    manager = KernelSpecManager()
    manager.kernel_dirs.insert(0, "/opt/env/share/jupyter/kernels")
    specs: dict[str, Any] = {}
    for _, found in sorted(manager.get_all_specs().items(), key=lambda item: (item[0] != "python3", item[0])):
        specs.setdefault(normalize(found["spec"]["language"] or "unknown"), KernelSpec(resource_dir=found["resource_dir"], **found["spec"]))
    if shutil.which("deno"):  # it has a kernel, but its packages install no kernelspec
        deno = KernelSpec(
            argv=["deno", "jupyter", "--kernel", "--conn", "{connection_file}"],
            env={"NO_COLOR": "1", "DENO_NO_UPDATE_CHECK": "1", "DENO_UNSTABLE_BARE_NODE_BUILTINS": "1"},
        )
        specs.setdefault("typescript", deno)
    if "typescript" in specs:
        specs.setdefault("javascript", specs["typescript"])
    return specs


def spec(language: str) -> Any:
    specs = installed()
    if language not in specs:
        package = PACKAGES.get(language, "a package with its Jupyter kernel")
        raise RefusedError(
            f"language: there is no kernel for {language[:100]!r}; add {package} to the environment or image (installed: {', '.join(specs) or 'none'})"
        )
    return specs[language]


def setup(language: str) -> str:
    """Returns the code that a new kernel runs."""
    if language == "python":
        with zipfile.ZipFile(sys.path[0]) as program:
            return f"exec({program.read('formatters.py')!r}, {{'__name__': 'skerry_formatters'}})"
    if language == "java":  # a JVM cannot change its environment, so variables are properties
        return "System.getenv().forEach(System::setProperty);"
    return ""


def assignment(language: str, name: str, value: str | None) -> str:
    """Returns a statement that sets a variable, or removes it if value is None."""
    quoted = json.dumps(value)
    octets = "".join(f"\\x{byte:02x}" for byte in (value or "").encode(errors="surrogateescape"))
    javascript = (f"process.env.{name} = {quoted};", f"delete process.env.{name};")
    forms = {
        "python": (f"__import__('os').environ['{name}'] = {value!r}", f"__import__('os').environ.pop('{name}', None)"),
        "r": (f'Sys.setenv("{name}" = "{octets}")', f'Sys.unsetenv("{name}")'),
        "bash": (f"export {name}=$'{octets}'", f"unset {name}"),
        "javascript": javascript,
        "typescript": javascript,
        "java": (f'System.setProperty("{name}", {quoted});', f'System.clearProperty("{name}");'),
    }
    if language not in forms:
        raise RefusedError(f"env_vars is not supported for {language}; set the variables in the code")
    return forms[language][value is None]


def variables(language: str, env: dict[str, str]) -> tuple[str, str]:
    """Returns code that sets the variables, and code that restores the sandbox's."""
    for name, value in env.items():
        if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", name) or "\0" in value:
            raise RefusedError(f"env_vars: {name[:100]!r} is not valid; use letters, digits and _ in a name, and no NUL in a value")
    return (
        "\n".join(assignment(language, name, value) for name, value in env.items()),
        "\n".join(assignment(language, name, os.environ.get(name)) for name in env),
    )
