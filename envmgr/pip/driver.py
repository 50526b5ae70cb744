"""One step of a change of a Python environment: reads plan.json, does what it
says to the prefix and leaves result.json. It runs in the step's sandbox under
Python 3.6 or newer, isolated (-I), with the standard library and pip alone.
"""

import hashlib
import json
import os
import pathlib
import platform
import re
import subprocess
import sys
import types
import urllib.parse
from typing import Any, Dict, List

SCRATCH = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(SCRATCH))

import layers  # noqa: E402 (it lies beside this file)

PLAN = json.loads((SCRATCH / "plan.json").read_text())
PREFIX = pathlib.Path(PLAN["prefix"])
PYTHON = str(PREFIX / "bin" / "python")
IMPORT_SECONDS = 300
CONDA = layers.records(PREFIX)
# Python packages that conda has put there, by name: they stay as they are.
BELOW = {layers.normal(d.metadata["Name"]): d for d in layers.distributions(PREFIX, CONDA)[0]}
# Top-level modules that packages bring by mistake, and nobody imports.
BY_MISTAKE = {"benchmark", "benchmarks", "doc", "docs", "example", "examples", "script", "scripts", "test", "tests"}


class Refused(Exception):
    """The step's end, with what is told of it."""

    def __init__(self, detail, package="", remedy=""):
        super().__init__(detail)
        self.problem = {"package": package, "detail": detail, "remedy": remedy}


def command(argv, **more):
    print("+", " ".join(argv), flush=True)
    return subprocess.run(argv, stdin=subprocess.DEVNULL, check=False, **more)


# What a package's build said is set off by so much; its last lines have the reason.
SAID = "      "
SAID_LINES = 5
MOST_LINES = 10
# Lines that only point at others.
BARE = r"lines of output\]|See above for output|Encountered error while generating"


def told(argv):
    """Runs a command whose errors, which also go to the log, say what is wrong."""
    print("+", " ".join(argv), flush=True)
    process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, universal_newlines=True, errors="replace")
    errors, said = [], []
    for line in process.stderr:
        sys.stderr.write(line)
        sys.stderr.flush()
        denied = re.search(r"Denied by Skerry[^')]*\)?|certificate verify failed", line)
        if denied and denied[0] not in errors:
            errors.append(denied[0])
        elif not line.strip() or line.strip() == "[end of output]":
            continue
        elif line.startswith(SAID):
            said = [*said[1 - SAID_LINES:], line.strip()[:300]]
        else:
            errors, said = [*errors, *said][-MOST_LINES:], []
            if re.match(r"\s*(ERROR|error|cause|×|╰|Caused by)", line) and not re.search(BARE, line):
                errors.append(line.strip()[:1000])
    if process.wait() != 0:
        raise explained([*errors, *said][-MOST_LINES:], process.returncode)


# What tools say, and what to do about it.
REMEDIES = (
    ("special_address", "ask the runner's admin: the source has an address that is not public, which environments.extra_hosts must name with its port"),
    ("Denied by Skerry", "ask the runner's admin: the source is not among the hosts that installs may reach (environments.extra_hosts)"),
    ("tunnel error", "ask the runner's admin: the source is not among the hosts that installs may reach (environments.extra_hosts)"),
    ("certificate verify failed", "ask the runner's admin to set cert in the host's pip configuration"),
    ("No matching distribution found", "check name and version, or ask with another index"),
    ("was not found in the", "check name and version, or ask with another index"),
    ("No space left on device", "free space, or ask the runner's admin"),
    ("DO NOT MATCH THE HASHES", "repeat the call: the download was cut, or the file is not the one that was locked"),
    ("ResolutionImpossible", "loosen the versions that were asked for; packages of conda are changed by conda alone"),
    ("conflicting dependencies", "loosen the versions that were asked for"),
    ("subprocess-exited-with-error", "a package could not be built: ask for a version with a wheel, or see the log"),
    ("metadata-generation-failed", "a package could not be built: ask for a version with a wheel, or see the log"),
)


def explained(errors, code):
    text = "; ".join(errors) or f"the tool exited with {code}"
    for mark, remedy in REMEDIES:
        if mark in text:
            return Refused(text, remedy=remedy)
    return Refused(text)


def create():
    """Makes an empty environment of the host's interpreter."""
    argv = [PLAN["interpreter"], "-I", "-m", "venv", "--without-pip", "--symlinks", str(PREFIX)]
    if command(argv).returncode != 0:
        raise Refused("the environment could not be made", remedy="the host's Python has no module venv: install it (python3-venv)")


def pip():
    """The environment's own pip where conda has put one: it knows its Python."""
    common = ["--isolated", "--no-input", "--disable-pip-version-check"]
    if "pip" in BELOW:
        return [PYTHON, "-I", "-m", "pip", *common]
    # The host's pip, without the host's other packages. --python needs pip 22.3.
    link = SCRATCH / "host" / "pip"
    link.parent.mkdir()
    link.symlink_to(os.path.dirname(own_pip().__file__))
    return [PYTHON, "-I", str(link), *common]


def own_pip() -> types.ModuleType:
    try:
        import pip
    except ImportError:
        raise Refused("neither the host nor the environment has pip", remedy="install pip with manager conda first") from None
    return pip


def pip_release() -> List[int]:
    version = BELOW["pip"].version if "pip" in BELOW else own_pip().__version__
    release = [int(n) for n in re.findall("[0-9]+", version)[:2]]
    if release < [21, 3]:
        raise Refused(f"is version {version}, but 21.3 or newer is needed", "pip", "install 'pip>=21.3' with manager conda first")
    return release


def kept():
    """Options by which no package of conda's is replaced; a lock names no other."""
    if not BELOW or PLAN.get("locked"):
        return []
    file = SCRATCH / "constraints.txt"
    file.write_text("".join(f"{name}=={d.version}\n" for name, d in BELOW.items()))
    return ["--constraint", str(file)]


def pip_sources():
    argv = []
    if PLAN.get("offline"):
        argv.append("--no-index")
    else:
        if PLAN.get("index"):
            argv += ["--index-url", PLAN["index"]]
        for url in PLAN.get("extra_indexes") or ():
            argv += ["--extra-index-url", url]
    for directory in PLAN.get("find_links") or ():
        argv += ["--find-links", directory]
    if (SCRATCH / "ca.pem").exists():
        argv += ["--cert", str(SCRATCH / "ca.pem")]
        os.environ["PIP_CERT"] = argv[-1]  # pip before 25 drops the option when it installs build dependencies
    return argv


def wanted(packages=None):
    """What to install, in a file: no text of the caller's is an argument."""
    lines = list(packages or PLAN.get("packages") or ())
    lines += [str(SCRATCH / "wheels" / name) for name in PLAN.get("wheels") or ()]
    file = SCRATCH / "requirements.txt"
    file.write_text("".join(line + "\n" for line in lines))
    return str(file)


def install():
    argv = [*pip(), "--no-cache-dir", "install", "--no-compile", "--progress-bar", "off"]
    report, reports = SCRATCH / "report", pip_release() >= [23]
    # Older versions build a setup.py with the environment's setuptools, which may be missing.
    argv += ["--report", str(report)] if reports else ["--log", str(report), "--use-pep517"]
    if PLAN.get("only_binary"):
        argv.append("--only-binary=:all:")
    if PLAN.get("locked"):
        argv.append("--no-deps")
    argv += pip_sources() + kept()
    out = []
    for packages in calls():
        told([*argv, "--requirement", wanted(packages)])
        out += fetched(json.loads(report.read_text()) if reports else report_of_log(report.read_text(errors="replace")))
    compiled()
    unasked()
    return {"fetched": out}


def unasked():
    """A lock names all packages to the tool, which then takes all for asked for."""
    for d in installed():
        mark = d.path / "REQUESTED"
        if layers.normal(d.metadata["Name"] or "") in (PLAN.get("unasked") or ()) and mark.exists():
            mark.unlink()
            record = (d.path / "RECORD").read_text().splitlines(keepends=True)
            (d.path / "RECORD").write_text("".join(line for line in record if not line.startswith(f"{d.path.name}/REQUESTED,")))


def calls():
    """The packages of each call of pip, which takes digests for all or for none."""
    packages = PLAN.get("packages") or ()
    with_digest = [p for p in packages if " --hash=" in p]
    without = [p for p in packages if " --hash=" not in p]
    return [p for p in (with_digest, without) if p] or [()]


def compiled():
    """Byte code that needs no time stamps: a copy of the prefix has others."""
    command([PYTHON, "-I", "-m", "compileall", "-q", "-q", "-j", "0", "--invalidation-mode", "unchecked-hash", site()])


def report_of_log(log: str) -> Dict[str, Any]:
    """Imitates --report, which has digests since pip 23. The log also names candidates that pip rejected."""
    wanted = {layers.normal(f"{name}-{version}"): {"name": name, "version": version} for name, version in versions().items()}
    items = []
    for link in re.findall(r"Added (?:.*? from )??([a-z]+://\S+).* to build tracker", log):
        url, fragment = urllib.parse.urldefrag(link)
        file = urllib.parse.unquote(urllib.parse.urlparse(url).path.rsplit("/", 1)[-1])
        stem = layers.normal("-".join(file.split("-")[:2]) if file.endswith(".whl") else re.sub(r"(\.tar)?\.\w+$", "", file))
        if stem in wanted:
            items.append({"metadata": wanted[stem], "download_info": {"url": url, "archive_info": {"hashes": dict(urllib.parse.parse_qsl(fragment))}}})
    return {"install": items}


def fetched(report):
    out = []
    for item in report["install"]:
        info = item["download_info"]
        url = info["url"]
        local = url.startswith("file:")
        out.append({"manager": "pip", "name": layers.normal(item["metadata"]["name"]), "version": item["metadata"]["version"],
                    "source": source_of(url), "url": "" if local else url, "requested": item.get("requested", False),
                    "sha256": info.get("archive_info", {}).get("hashes", {}).get("sha256", "") or digest_of(url)})
    return out


def digest_of(url):
    """pip tells no digest of a file that lies here."""
    path = pathlib.Path(urllib.parse.unquote(urllib.parse.urlparse(url).path))
    if not url.startswith("file:") or not path.is_file():
        return ""
    with path.open("rb") as f:
        return hashlib.file_digest(f, "sha256").hexdigest() if hasattr(hashlib, "file_digest") else hashlib.sha256(f.read()).hexdigest()


def source_of(url):
    if not url.startswith("file:"):
        return PLAN.get("index") or "index"
    return "workspace" if url.startswith((SCRATCH / "wheels").as_uri()) else "directory"


def missing_refused():
    """Tools warn of what is not there, and say success."""
    there = {layers.normal(d.metadata["Name"]) for d in installed()}
    for name in PLAN["packages"]:
        if layers.normal(name) in BELOW:
            raise Refused("is conda's", package=name, remedy="uninstall it with manager conda")
        if layers.normal(name) not in there:
            raise Refused("is not installed", package=name, remedy="see skerry env history")


def uninstall():
    missing_refused()
    told([*pip(), "uninstall", "--yes", "--requirement", wanted()])
    return {}


def uv():
    def argv(operation):
        return [PLAN["uv"], "pip", operation, "--python", PYTHON, "--no-config", "--no-progress", "--cache-dir", str(SCRATCH / "cache"), "--no-python-downloads"]

    if PLAN["operation"] == "uninstall":
        missing_refused()
        told([*argv("uninstall"), "--requirement", wanted()])
        return {}
    before = versions()
    told([*argv("install"), "--link-mode", "copy", *uv_sources(), *(["--no-deps"] if PLAN.get("locked") else []), *kept(), "--requirement", wanted()])
    compiled()
    unasked()
    return {"fetched": uv_fetched(argv("compile"), {n: v for n, v in versions().items() if before.get(n) != v})}


def versions():
    return {layers.normal(d.metadata["Name"]): d.version for d in installed() if d.metadata["Name"] and d.version}


def uv_fetched(compile, new):
    """uv does not tell what it took, but what it takes for exact versions."""
    out = [{"manager": "pip", "name": layers.normal(name.split("-")[0]), "version": name.split("-")[1], "source": "workspace", "url": "", "requested": True,
            "sha256": digest_of((SCRATCH / "wheels" / name).as_uri())} for name in PLAN.get("wheels") or ()]
    pins = "".join(f"{n}=={v}\n" for n, v in new.items() if n not in {f["name"] for f in out})
    if not pins:
        return out
    (SCRATCH / "taken.txt").write_text(pins)
    run = command([*compile, *uv_sources(), "--no-deps", "--format", "pylock.toml", "--no-header", "--quiet", str(SCRATCH / "taken.txt")], stdout=subprocess.PIPE, universal_newlines=True)
    try:
        taken = toml(run.stdout)["packages"] if run.returncode == 0 else []
    except (ValueError, ImportError):
        taken = []
    if not taken:
        print("uv does not tell the digests of what it took: a rebuild can't check these files", file=sys.stderr)
    for p in taken:
        file = (p.get("wheels") or [p.get("sdist") or p.get("archive") or {}])[0]
        url = file.get("url", "")
        out.append({"manager": "pip", "name": layers.normal(p["name"]), "version": p.get("version", ""), "source": source_of(url) if url else "directory",
                    "url": "" if url.startswith("file:") else url, "sha256": file.get("hashes", {}).get("sha256", "")})
    return out


def toml(text):
    try:
        import tomllib
    except ImportError: # before Python 3.11
        from pip._vendor import tomli as tomllib
    return tomllib.loads(text)


def uv_sources():
    argv = []
    if PLAN.get("only_binary"):
        argv += ["--only-binary", ":all:"]
    if PLAN.get("offline"):
        argv += ["--offline", "--no-index"]
    elif PLAN.get("index"):
        argv += ["--default-index", PLAN["index"]]
        for url in PLAN.get("extra_indexes") or ():
            argv += ["--index", url]
    for directory in PLAN.get("find_links") or ():
        argv += ["--find-links", directory]
    if (SCRATCH / "ca.pem").exists():
        os.environ["SSL_CERT_FILE"] = str(SCRATCH / "ca.pem")
    return argv


def inside(expression):
    """What the environment's own interpreter says."""
    run = subprocess.run([PYTHON, "-I", "-c", f"import json, sys, sysconfig, platform, os; print(json.dumps({expression}))"],
                         stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, universal_newlines=True, check=False, timeout=IMPORT_SECONDS)
    if run.returncode != 0:
        raise Refused("the environment's interpreter does not run: " + run.stderr.strip()[-500:], package="python")
    try:
        return json.loads(run.stdout)
    except ValueError:
        raise Refused("the environment's interpreter says something else than it was asked", package="python") from None


def site():
    return inside("sysconfig.get_path('purelib')")


def installed():
    return layers.installed(inside("[sysconfig.get_path('purelib'), sysconfig.get_path('platlib')]"))


def check():
    """Looks at the whole prefix, which is read-only, and at what was asked for."""
    from pip._vendor.packaging.requirements import Requirement

    markers, lower, found, problems = layers.markers(PYTHON), {d.path for d in BELOW.values()}, {}, []
    for d in installed():
        if d.path in lower:
            continue
        name = d.metadata["Name"]
        if not name or not d.version:
            problems.append({"package": pathlib.Path(str(d.path)).name, "detail": "its metadata is incomplete"})
            continue
        if layers.normal(name) in found or layers.normal(name) in BELOW:
            problems.append({"package": layers.normal(name), "detail": "is installed twice"})
        found[layers.normal(name)] = d
    for name, d in found.items():
        problems += files_missing(name, d) + layers.needs_missing(name, d, {**BELOW, **found}, markers)
    problems += asked_for({**BELOW, **found}, markers, Requirement)
    return {"problems": problems, "packages": [layers.package(r) for r in CONDA.values()] + [package(n, d) for n, d in found.items()], "platform": this_platform()}


def files_missing(name, d):
    if d.read_text("RECORD") is None and d.read_text("installed-files.txt") is None:
        return [{"package": name, "detail": "has no list of its files (RECORD)"}] if d.read_text("direct_url.json") or d.read_text("WHEEL") else []
    lost = [str(f) for f in d.files or () if not str(f).endswith(".pyc") and not os.path.lexists(d.path.parent / f)]
    return [{"package": name, "detail": f"{len(lost)} of its files are missing, such as {lost[0]}"}] if lost else []


def asked_for(found, markers, requirement):
    if PLAN["operation"] == "uninstall":
        return [{"package": layers.normal(p), "detail": "is still installed"} for p in PLAN["packages"] if layers.normal(p) in found]
    out, names = [], []
    for text in PLAN.get("packages") or ():
        need = requirement(text.split(" --hash=")[0])
        if need.marker and not need.marker.evaluate(markers):
            continue
        have = found.get(layers.normal(need.name))
        if have is None:
            out.append({"package": layers.normal(need.name), "detail": "is not installed, although the tool says so"})
        elif not need.specifier.contains(have.version, prereleases=True):
            out.append({"package": layers.normal(need.name), "detail": f"is version {have.version}, not {need.specifier}"})
        else:
            names.append(layers.normal(need.name))
    for file in PLAN.get("wheels") or ():
        name = layers.normal(file.split("-")[0])
        if name in found:
            names.append(name)
        else:
            out.append({"package": name, "detail": f"{file} is not installed, although the tool says so"})
    if PLAN.get("skip_import"):
        return out
    for name in names:
        out += not_importable(name, found[name])
    return out


def not_importable(name, d):
    out = []
    for module in modules(name, d):
        try:
            run = subprocess.run([PYTHON, "-I", "-c", "import importlib, sys; importlib.import_module(sys.argv[1])", module], cwd="/tmp",
                                 stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, universal_newlines=True, errors="replace",
                                 check=False, timeout=IMPORT_SECONDS)
            why = run.stderr.strip().splitlines()[-1:] or [f"exit code {run.returncode}"] if run.returncode else []
        except subprocess.TimeoutExpired:
            why = [f"took more than {IMPORT_SECONDS} seconds"]
        if why:
            out.append({"package": name, "detail": f"module {module} can't be imported: {why[0][:500]}",
                        "remedy": "if it needs what a check has not, such as a device, repeat with skip_import"})
    return out


def modules(name, d):
    """The modules to import: the one of the package's name, else all public ones."""
    tops = set((d.read_text("top_level.txt") or "").split())
    for f in d.files or ():
        first = f.parts[0]
        if len(f.parts) > 1 and "." not in first and str(f).endswith((".py", ".so")):
            tops.add(first)
        elif len(f.parts) == 1 and first.endswith((".py", ".so")):
            tops.add(first.split(".")[0])
    tops = {t for t in tops if t.isidentifier()}
    same = {t for t in tops if layers.normal(t) == name}
    return sorted(same or {t for t in tops if not t.startswith("_") and t not in BY_MISTAKE})


def package(name, d):
    source = ""
    url = json.loads(d.read_text("direct_url.json") or "{}").get("url", "")
    if url.startswith("file:"):
        source = "workspace"
    return {"manager": "pip", "name": name, "version": d.version, "source": source, "requested": d.read_text("REQUESTED") is not None}


def this_platform():
    of = {"os": platform.system().lower(), "arch": platform.machine(), "libc": layers.libc()}
    of["version"] = inside("platform.python_version()")
    if inside("sys.prefix != sys.base_prefix"):
        of["interpreter"] = os.path.realpath(PYTHON)
    return of


def tools():
    out = {"python": platform.python_version(), "pip": own_pip().__version__}
    if PLAN.get("uv"):
        run = subprocess.run([PLAN["uv"], "--version"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, universal_newlines=True, check=True)
        out["uv"] = run.stdout.split()[1]
    return out


def main():
    os.umask(0o022)
    for variable in ("TMPDIR", "HOME"):
        directory = SCRATCH / variable.lower()
        directory.mkdir(exist_ok=True)
        os.environ[variable] = str(directory)
    result = {}
    try:
        result["tools"] = tools()
        if PLAN["step"] == "check":
            result.update(check())
        elif PLAN["operation"] == "create":
            create()
        else:
            if PLAN.get("fresh"):
                create()
            if not PLAN.get("fresh") or PLAN.get("packages"):
                result.update({"install": install, "uninstall": uninstall}[PLAN["operation"]]() if not PLAN.get("uv") else uv())
    except Refused as e:
        result["problems"] = [e.problem]
    (SCRATCH / "result.json").write_text(json.dumps(result))
    for p in result.get("problems", ()):
        print("problem:", p.get("package", ""), p["detail"], file=sys.stderr)


main()
