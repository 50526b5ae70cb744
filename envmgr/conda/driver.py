"""One step of a change of a conda environment: reads plan.json, does what it says
to the prefix and leaves result.json. It runs in the step's sandbox under
Python 3.6 or newer, isolated (-I); the environment has an interpreter of its own.
"""

import json
import os
import pathlib
import platform
import re
import shutil
import subprocess
import sys

SCRATCH = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(SCRATCH))

import layers  # noqa: E402 (it lies beside this file)

PLAN = json.loads((SCRATCH / "plan.json").read_text())
PREFIX = pathlib.Path(PLAN["prefix"])
IMPORT_SECONDS = 300
# Top-level modules that packages bring by mistake, and nobody imports.
BY_MISTAKE = {"benchmark", "benchmarks", "doc", "docs", "example", "examples", "script", "scripts", "test", "tests"}


class Refused(Exception):
    """The step's end, with what is told of it."""

    def __init__(self, detail, package="", remedy=""):
        super().__init__(detail)
        self.problem = {"package": package, "detail": detail, "remedy": remedy}


# What tools say, and what to do about it.
REMEDIES = (
    ("special_address", "ask the runner's admin: the source has an address that is not public, which environments.extra_hosts must name with its port"),
    ("Denied by Skerry", "ask the runner's admin: the source is not among the hosts that installs may reach (environments.extra_hosts)"),
    ("tunnel error", "ask the runner's admin: the source is not among the hosts that installs may reach (environments.extra_hosts)"),
    ("No candidates were found", "check name and version, or name another channel"),
    ("no candidates were found", "name a channel that has what is needed"),
    ("nothing provides", "name a channel that has what is needed"),
    ("Cannot solve", "loosen the versions that were asked for"),
    ("hash mismatch", "repeat the call: the download was cut, or the file is not the one that was locked"),
    ("failed to fetch", "repeat the call: the download was cut, or the channel's file is broken"),
    ("No space left on device", "free space, or ask the runner's admin"),
)


def explained(text, package=""):
    for mark, remedy in REMEDIES:
        if mark in text:
            return Refused(text, package, remedy)
    return Refused(text, package)


def tool():
    """What solves and links: with install, rebuild, remove, version and fits."""
    if PLAN["tool"] == "rattler":
        import withrattler

        return withrattler.Rattler(PLAN, SCRATCH, explained)
    import withcommand

    return withcommand.Command(PLAN, SCRATCH, explained)


def needed(have, asked):
    """The names of all that the asked packages need, with themselves."""
    todo, keep = list(asked), set()
    while todo:
        name = todo.pop()
        if name in have and name not in keep:
            keep.add(name)
            todo += [need.split()[0].lower() for need in have[name].get("depends", ())]
    return keep


def uninstall(using):
    """Removes packages, and what was there for them alone."""
    have = layers.records(PREFIX)
    for name in PLAN["names"]:
        if name not in have:
            raise Refused("is not installed", name, "see skerry env history")
    asked = {name for name, record in have.items() if layers.package(record)["requested"]} - set(PLAN["names"])
    keep = needed(have, asked)
    for name in PLAN["names"]:
        if name in keep:
            by = sorted(other for other in keep if other != name and name in needed(have, [other]))
            raise Refused(f"{', '.join(by[:5])} needs {name}", name, "uninstall that too")
    using.remove(sorted(set(have) - keep), sorted(keep))


def make():
    using = tool()
    before = set(layers.records(PREFIX))
    if PLAN["operation"] == "uninstall":
        uninstall(using)
    elif PLAN["operation"] == "rebuild":
        using.rebuild(PLAN["locked"])
    else:
        using.install(PLAN["specs"], PLAN["names"])
    have = layers.records(PREFIX)
    scripts(have, before)
    compiled(have)
    if [int(n) for n in re.findall("[0-9]+", have.get("python", {}).get("version", ""))[:2]] >= [3, 6]:
        shutil.rmtree(PREFIX / ".skerry-python", ignore_errors=True)  # see start.sh


def scripts(have, before):
    """Refuses new packages with code that runs at the linking, where none may."""
    for name, record in have.items():
        if PLAN.get("no_scripts") and name not in before and f"bin/.{name}-post-link.sh" in record.get("files", ()):
            raise Refused("has a script that runs when it is installed", name, "leave only_binary out: the script runs in the sandbox of the change")


def compiled(have):
    """Byte code that needs no time stamps, since the prefix is read-only later; none
    is left of modules that are gone: Python would take their directories for packages."""
    site = layers.site(PREFIX, have)
    if site is None or not site.is_dir():
        return
    for code in site.rglob("__pycache__/*.pyc"):
        if not (code.parent.parent / (code.name.split(".")[0] + ".py")).exists():
            code.unlink()
    for directory, _, _ in os.walk(site, topdown=False):
        if directory != str(site) and not os.listdir(directory):
            os.rmdir(directory)
    jobs = ["-j", "0"] if sum(1 for _ in site.rglob("*.py")) > 500 else []  # processes take a second to start
    subprocess.run([str(PREFIX / "bin" / "python"), "-I", "-m", "compileall", "-q", "-q", *jobs, "--invalidation-mode", "unchecked-hash", str(site)],
                   stdin=subprocess.DEVNULL, check=False)


def check():
    """Looks at the whole prefix, which is read-only, and at what was asked for."""
    have = layers.records(PREFIX)
    problems = []
    for name, record in have.items():
        lost = [f for f in record.get("files", ()) if not os.path.lexists(PREFIX / f)]
        if lost:
            problems.append({"package": name, "detail": f"{len(lost)} of its files are missing, such as {lost[0]}"})
        for need in record.get("depends", ()):
            other = need.split()[0].lower()
            if not other.startswith("__") and other not in have:
                problems.append({"package": name, "detail": f"needs {other}, which is not installed"})
    problems += asked_for(have)
    own, above = layers.distributions(PREFIX, have)
    if above:
        found, markers = {layers.normal(d.metadata["Name"]): d for d in own + above}, layers.markers(str(PREFIX / "bin" / "python"))
        for d in above:
            problems += layers.needs_missing(layers.normal(d.metadata["Name"]), d, found, markers)
    packages = [layers.package(record) for record in have.values()]
    for d in above:
        packages.append({"manager": "pip", "name": layers.normal(d.metadata["Name"]), "version": d.version, "requested": d.read_text("REQUESTED") is not None})
    return {"problems": problems, "packages": packages, "platform": this_platform(have)}


def asked_for(have):
    if PLAN["operation"] == "uninstall":
        return [{"package": name, "detail": "is still installed"} for name in PLAN["names"] if name in have]
    out = []
    for spec, name in zip(PLAN.get("specs") or (), PLAN.get("names") or ()):
        if name not in have:
            out.append({"package": name, "detail": "is not installed, although the tool says so"})
        elif not tool().fits(spec, PREFIX, have[name]):
            out.append({"package": name, "detail": f"is {have[name]['version']} {have[name]['build']}, not {spec}"})
        elif not PLAN.get("skip_import"):
            out += unusable(name, have)
    for want in PLAN.get("locked") or ():
        if want["name"] not in have or want["url"].rsplit("/", 1)[1] != have[want["name"]].get("fn"):
            out.append({"package": want["name"], "detail": "is not what was locked"})
    return out


def unusable(name, have):
    """What does not load of a package: its Python modules, or itself where it is R's."""
    out, files = [], have[name].get("files", ())
    site = layers.site(PREFIX, have)
    within = str(site.relative_to(PREFIX)) + "/" if site else "/"
    for module in modules(name, [f[len(within):] for f in files if f.startswith(within)]):
        code = "import importlib, sys; importlib.import_module(sys.argv[1])"
        out += fails(name, f"module {module}", [str(PREFIX / "bin" / "python"), "-I", "-c", code, module])
    for library in sorted({f.split("/")[3] for f in files if re.match(r"lib/R/library/[A-Za-z0-9.]+/DESCRIPTION$", f)}) if name != "r-base" else ():
        out += fails(name, f"library {library}", [str(PREFIX / "bin" / "R"), "--vanilla", "--no-echo", "-e", f'invisible(loadNamespace("{library}"))'])
    return out


def fails(name, what, argv):
    try:
        run = subprocess.run(argv, cwd="/tmp", stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, universal_newlines=True, errors="replace",
                             check=False, timeout=IMPORT_SECONDS)
        why = (run.stderr.strip().splitlines() or [f"exit code {run.returncode}"])[-1] if run.returncode else ""
    except (OSError, subprocess.TimeoutExpired) as e:
        why = str(e)
    return [{"package": name, "detail": f"{what} can't be loaded: {why[:500]}",
             "remedy": "if it needs what a check has not, such as a device, repeat with skip_import"}] if why else []


def modules(name, files):
    """The modules to import: the one of the package's name, else all public ones."""
    tops = set()
    for f in files:
        first, _, inside = f.partition("/")
        if f.endswith((".py", ".so")):
            tops.add(first if inside else first.split(".")[0])
    tops = {t for t in tops if t.isidentifier()}
    same = {t for t in tops if layers.normal(t) == layers.normal(name)}
    return sorted(same or {t for t in tops if not t.startswith("_") and t not in BY_MISTAKE})


def this_platform(have):
    """The interpreter is the prefix's own, so that none of the host's is named."""
    of = {"os": platform.system().lower(), "arch": platform.machine(), "libc": layers.libc()}
    program, package = (("python", "python") if PLAN["language"] == "python" else ("R", "r-base"))
    if package not in have:
        raise Refused("is not installed, and the environment is for " + PLAN["language"], package, "install it")
    run = subprocess.run([str(PREFIX / "bin" / program), "--version"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, universal_newlines=True, check=False,
                         timeout=IMPORT_SECONDS)
    said = re.search(r"[0-9]+\.[0-9][0-9a-z.]*", run.stdout)
    if run.returncode != 0 or not said:
        raise Refused("the environment's interpreter does not run: " + run.stderr.strip()[-500:], package)
    return {**of, "version": said[0]}


def main():
    os.umask(0o022)
    for variable in ("TMPDIR", "HOME"):
        directory = SCRATCH / variable.lower()
        directory.mkdir(exist_ok=True)
        os.environ[variable] = str(directory)
    result = {"tools": {PLAN["tool"]: tool().version()}}
    try:
        if PLAN["step"] == "check":
            result.update(check())
        else:
            make()
    except Refused as e:
        result["problems"] = [e.problem]
    (SCRATCH / "result.json").write_text(json.dumps(result))
    for p in result.get("problems", ()):
        print("problem:", p.get("package", ""), p["detail"], file=sys.stderr)
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(0)  # py-rattler's threads can crash an interpreter that ends by itself


main()
