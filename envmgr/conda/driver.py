"""One step of a change of a conda environment: reads plan.json, does what it says
to the prefix and leaves result.json. It runs in the step's sandbox under
Python 3.6 or newer, isolated (-I); the environment has an interpreter of its own.
"""

import functools
import gc
import json
import os
import pathlib
import platform
import re
import shutil
import subprocess
import sys
import traceback
from typing import Any, Dict, List

SCRATCH = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(SCRATCH))

import activation  # noqa: E402
import bytecode  # noqa: E402
import caches  # noqa: E402
import cranlayer  # noqa: E402
import layers  # noqa: E402
import piplayer  # noqa: E402

PLAN = json.loads((SCRATCH / "plan.json").read_text())
PREFIX = pathlib.Path(PLAN["prefix"])
CACHES = caches.Caches(PLAN, SCRATCH)
KEPT = PLAN.get("kept", [])
INTERPRETER = "python" if PLAN["language"] == "python" else "r-base"
IMPORT_SECONDS = 300
# Top-level modules that packages bring by mistake, and nobody imports.
BY_MISTAKE = {"benchmark", "benchmarks", "doc", "docs", "example", "examples", "script", "scripts", "test", "tests"}


class Refused(Exception):
    """The step's end, with what is told of it."""

    def __init__(self, detail, package="", remedy=""):
        super().__init__(detail)
        self.problem = {"package": package, "detail": detail, "remedy": remedy}


UNSOLVABLE = "Cannot solve|Could not solve|not available from current channels"
CONFLICT = "loosen the versions; earlier requests and Python's minor version still apply unless this call names those packages again"

# What tools say, and what to do about it.
REMEDIES = (
    ("special_address", "ask the runner's admin: the source has an address that is not public, which environments.extra_hosts must name with its port"),
    ("Denied by Skerry", "ask the runner's admin: the source is not among the hosts that installs may reach (environments.extra_hosts)"),
    ("tunnel error", "ask the runner's admin: the source is not among the hosts that installs may reach (environments.extra_hosts)"),
    ("No candidates were found", "check name and version, or name another channel"),
    ("perhaps a typo", "check name and version, or name another channel"),
    ("not available from current channels", "check name and version, or name another channel"),
    ("no candidates were found", "name a channel that has what is needed"),
    ("nothing provides", "name a channel that has what is needed"),
    ("Cannot solve", CONFLICT),
    ("Could not solve", CONFLICT),
    ("doesn't match expectation", "repeat the call: the download was cut, or the file is not the one that was locked"),
    ("hash mismatch", "repeat the call: the download was cut, or the file is not the one that was locked"),
    ("failed to fetch", "repeat the call: the download was cut, or the channel's file is broken"),
    ("No space left on device", "free space, or ask the runner's admin"),
)


def explained(text, package=""):
    for mark, remedy in REMEDIES:
        if mark in text:
            if PLAN["language"] == "r" and remedy.startswith("check name"):
                remedy += "; conda calls R packages r-NAME, and manager cran or bioconductor installs them by their own names"
            return Refused(text, package, remedy)
    return Refused(text, package)


def tool():
    """What solves and links: with install, rebuild, remove, version and fits."""
    if PLAN["tool"] == "rattler":
        import withrattler

        return withrattler.Rattler(PLAN, CACHES, explained)
    import withcommand

    return withcommand.Command(PLAN, SCRATCH, CACHES, explained)


def needed(have, asked):
    """The names of all that the asked packages need, with themselves."""
    todo, keep = list(asked), set()
    while todo:
        name = todo.pop()
        if name in have and name not in keep:
            keep.add(name)
            todo += layers.dependencies(have[name])
    return keep


def uninstall(using):
    """Removes packages, and what was there for them alone."""
    have = layers.records(PREFIX)
    for name in PLAN["names"]:
        if name not in have and name in cranlayer.installed(PREFIX):
            raise Refused("is cran's", name, "uninstall it in a separate call")
        if name not in have:
            raise Refused("is not installed", name, "see skerry env history")
    names = set(PLAN["names"])
    asked = {spec["name"] for spec in KEPT} | {INTERPRETER} | piplayer.needs(PREFIX, have, PLAN.get("pip_specs", []))
    asked |= cranlayer.needs(PREFIX, have)
    if "python" in needed(have, asked - names):
        asked.add("pip")
    removable = needed(have, names | {"pip"} if "python" in needed(have, names) else names)
    keep = needed(have, (asked - names) | (set(have) - removable))
    for name in PLAN["names"]:
        if name == INTERPRETER:
            raise Refused("is the environment's interpreter", name, "install another version of it, or delete the environment")
        if name in keep:
            by = sorted(other for other in keep if other != name and name in needed(have, [other]))
            raise Refused(f"{', '.join(by[:5])} needs {name}", name, "uninstall that too")
    using.remove(sorted(set(have) - keep), sorted(keep))


def python_version(have: Dict[str, Any]) -> List[int]:
    return [int(n) for n in re.findall("[0-9]+", have.get("python", {}).get("version", ""))[:2]]


def install(using: Any, have: Dict[str, Any]) -> None:
    """Solves for the new specs, the earlier ones, and whatever else must stay."""
    named = {spec["name"] for spec in KEPT} | set(PLAN["names"])
    dependencies = {name for record in have.values() for name in layers.dependencies(record)}
    # A lock or a pip package can rely on conda packages that no spec needs.
    implied = (set(have) - dependencies) | ({INTERPRETER, "pip"} & set(have)) | piplayer.needs(PREFIX, have, PLAN.get("pip_specs", []))
    kept = [spec["text"] for spec in KEPT] + sorted((implied | cranlayer.needs(PREFIX, have)) - named)
    if cranlayer.installed(PREFIX) and "r-base" in have and not PLAN.get("moves_r"):
        kept.append(f"r-base[version='{cranlayer.minor(have)}.*']")
    if "python" in have and not PLAN.get("moves_python"):
        kept.append("python[version='{}.{}.*']".format(*python_version(have)))
    with piplayer.hidden(PREFIX, CACHES.root):
        if not with_preferred_r(using, kept):
            solve(using, kept)


def with_preferred_r(using: Any, kept: List[str]) -> bool:
    """Installs the patch level of R that a lock names, if the channels have it."""
    if not PLAN.get("preferred_r"):
        return False
    exact = f"r-base[version='{PLAN['preferred_r']}.*']"
    try:
        using.install([exact if name == "r-base" else spec for spec, name in zip(PLAN["specs"], PLAN["names"])], kept)
    except Refused as e:
        if not re.search(UNSOLVABLE, str(e)):
            raise
        print(f"R {PLAN['preferred_r']} cannot be installed; trying other patch levels", flush=True)
        return False
    return True


def solve(using: Any, kept: List[str]) -> None:
    """Tries a fresh index and then conda's default channel priority before it gives up."""
    retries = ["a fresh index"] * any(CACHES.index.iterdir()) + ["flexible channel priority"] * (len(PLAN.get("channels", ())) > 1)
    while True:
        try:
            using.install(PLAN["specs"], kept)
            return
        except Refused as e:
            if not retries or not re.search(UNSOLVABLE, str(e)):
                raise
        print("solving again with", retries[0], flush=True)
        if retries.pop(0) == "a fresh index":
            CACHES.drop_index()
        else:
            PLAN["flexible"] = True


def portable_records() -> Dict[str, Any]:
    """Returns the records, after rewriting what one tool writes and another cannot use."""
    have = layers.records(PREFIX)
    for record in have.values():
        fields = {digest: None for digest in ("md5", "sha256") if record.get(digest) == ""}
        channel, suffixes = re.subn("/(noarch|linux-[a-z0-9]+)?$", "", record.get("channel") or "")
        if suffixes:
            fields["channel"] = channel
        if fields:
            CACHES.amend("{name}-{version}-{build}".format(**record), fields)
    return have


def remove_leftovers(before: Dict[str, Any], have: Dict[str, Any]) -> None:
    """Deletes the files of removed packages. mamba misses those of noarch packages that conda installed."""
    gone = {file for name, record in before.items() if record is not have.get(name) for file in record.get("files", ()) if "/site-packages/" in file}
    gone = {file for file in gone - {file for record in have.values() if gone for file in record.get("files", ())} if os.path.lexists(PREFIX / file)}
    if not gone:
        return
    # Compare real directories: a link can give a new package's file an old path.
    real = functools.lru_cache(maxsize=None)(lambda directory: os.path.realpath(PREFIX / directory))
    owned = {(real(d), name) for record in have.values() for d, name in map(os.path.split, record.get("files", ()))}
    for directory, name in {(real(d), name) for d, name in map(os.path.split, gone)} - owned:
        path = pathlib.Path(directory, name)
        if PREFIX in path.parents and path.is_file():
            path.unlink()


def make():
    using, before = tool(), portable_records()
    above = sorted(piplayer.name_of(d) for d in layers.distributions(PREFIX, before)[1])
    CACHES.open()
    began = CACHES.packages.stat().st_ctime_ns
    with piplayer.unreplaced(PREFIX, SCRATCH / "replacements", PLAN.get("names", [])):
        try:
            if PLAN["operation"] == "uninstall":
                uninstall(using)
            elif PLAN["operation"] == "rebuild":
                using.rebuild(PLAN.get("locked", []))
            else:
                install(using, before)
        finally:
            CACHES.close()
        have = portable_records()
        if above and layers.site(PREFIX, have) != layers.site(PREFIX, before):
            raise Refused(f"pip installed {', '.join(above[:20])} for Python {before['python']['version']}, and they would no longer import", "python",
                          "uninstall them with manager pip, change Python and install them again; or create a new environment with that Python")
        keep_cran_layer(before, have)
        scripts(have, before)
        remove_leftovers(before, have)
    compiled(before, have, began)
    if python_version(have) >= [3, 6]:
        shutil.rmtree(PREFIX / ".skerry-python", ignore_errors=True)  # see start.sh


def keep_cran_layer(before: Dict[str, Any], have: Dict[str, Any]) -> None:
    """Lets the conda packages that the change names replace cran's. The others need the same R and libraries."""
    if PLAN["operation"] != "uninstall":
        cranlayer.replace(PREFIX, [have[name] for name in PLAN.get("names", []) if name in have])
    above = sorted(cranlayer.installed(PREFIX))
    if above and cranlayer.minor(before) != cranlayer.minor(have):
        raise Refused(f"cran installed {', '.join(above[:20])} for R {cranlayer.minor(before)}, and they would have to be built again", "r-base",
                      "uninstall them with manager cran, change R and install them again; or create a new environment with that R")
    for package, library in cranlayer.lost_libraries(PREFIX, before):
        raise Refused(f"needs {library}, which this change removes", package, "uninstall it with manager cran, repeat this change and install it again")


def scripts(have, before):
    """Refuses new packages with code that runs at the linking, where none may."""
    for name, record in have.items():
        if PLAN.get("no_scripts") and name not in before and f"bin/.{name}-post-link.sh" in record.get("files", ()):
            raise Refused("has a script that runs when it is installed", name, "leave only_binary out: the script runs in the sandbox of the change")


def compiled(before: Dict[str, Any], have: Dict[str, Any], began: int) -> None:
    """Updates the byte code of the modules that this step wrote or removed."""
    libraries = {site.parent for site in (layers.site(PREFIX, before), layers.site(PREFIX, have)) if site and site.parent.is_dir()}
    sources = [source for library in libraries for source in bytecode.changed_sources(str(library), began)]
    old = layers.site(PREFIX, before)
    if old and old != layers.site(PREFIX, have) and old.is_dir() and not os.listdir(old):
        os.removedirs(old)
    if python_version(have) >= [3, 7]:
        bytecode.refresh(str(PREFIX / "bin" / "python"), sources)


def incomplete(have: Dict[str, Any]) -> List[Dict[str, str]]:
    """Finds missing files and dependencies. Listing directories is faster than a stat of each file."""
    problems, listings, replaced = [], {}, layers.replaced_files(PREFIX)
    for name, record in have.items():
        lost = []
        for file in record.get("files", ()):
            if file.endswith(".pyc") or file in replaced:
                continue
            directory, _, base = file.rpartition("/")
            if directory not in listings:
                path = f"{PREFIX}/{directory}"
                listings[directory] = set(os.listdir(path)) if os.path.isdir(path) else ()
            if base not in listings[directory]:
                lost.append(file)
        if lost:
            problems.append({"package": name, "detail": f"{len(lost)} of its files are missing, such as {lost[0]}",
                             "remedy": "another package removed them: install another version of this one, or roll back to a revision that has them"})
        for other in layers.dependencies(record):
            if not other.startswith("__") and other not in have:
                problems.append({"package": name, "detail": f"needs {other}, which is not installed"})
    return problems


def check():
    """Looks at the whole prefix, which is read-only, and at what was asked for."""
    have = layers.records(PREFIX)
    this = this_platform(have)
    problems = incomplete(have)
    problems += [{"package": spec["name"], "detail": "was requested earlier, but the tool removed it"} for spec in KEPT if spec["name"] not in have]
    if not PLAN.get("pip_follows") and PLAN["operation"] != "rebuild":
        sys.path.append(str(layers.site(PREFIX, have)))  # for pip's requirement parser, if the host has none
        problems += piplayer.problems(PREFIX, have, PLAN.get("pip_specs", []))
        sys.path.pop()
    if not PLAN.get("cran_follows") and PLAN["operation"] != "rebuild":
        problems += cranlayer.problems(PREFIX, PLAN.get("cran_specs", []))
    try:
        variables = activation.capture(PREFIX)
    except (OSError, ValueError, subprocess.TimeoutExpired) as e:
        raise Refused(f"activation failed: {str(e)[-200:]}", remedy="leave out the package that adds the failing file to etc/conda") from e
    os.environ.update(variables)  # imports may need them
    problems += asked_for(have)
    packages = [layers.package(record) for record in have.values()]
    packages += [layers.pip_package(piplayer.name_of(d), d) for d in layers.distributions(PREFIX, have)[1] if d.version]
    packages += [{"manager": "cran", "name": name, "version": p.version} for name, p in cranlayer.installed(PREFIX).items()]
    return {"problems": problems, "packages": packages, "platform": this, "variables": variables}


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
    gc.disable()  # it slows down the parsing of records
    os.umask(0o022)
    for variable in ("TMPDIR", "HOME"):
        directory = SCRATCH / variable.lower()
        directory.mkdir(exist_ok=True)
        os.environ[variable] = str(directory)
    result = {}
    try:
        if PLAN["step"] == "make" or PLAN["operation"] == "create":
            result["tools"] = {PLAN["tool"]: tool().version()}
        if PLAN["step"] == "check":
            result.update(check())
        else:
            make()
    except Refused as e:
        result["problems"] = [e.problem]
    except Exception as e:
        traceback.print_exc()
        result["problems"] = [explained(f"the conda driver failed: {type(e).__name__}: {e}").problem]
    (SCRATCH / "result.json").write_text(json.dumps(result))
    for p in result.get("problems", ()):
        print("problem:", p.get("package", ""), p["detail"], file=sys.stderr)
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(0)  # py-rattler's threads can crash an interpreter that ends by itself


main()
