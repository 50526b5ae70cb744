# One step of a change of an R environment: reads plan.dcf, does what it says to
# the prefix and leaves result.json. It runs in the step's sandbox under the host's
# or conda's R, without any profile (--vanilla), with R's own packages alone.

args <- commandArgs(trailingOnly = TRUE)
scratch <- args[[1]]
fields <- read.dcf(file.path(scratch, "plan.dcf"))
field <- function(name) if (name %in% colnames(fields)) unname(fields[1, name]) else ""
words <- function(name) {
  w <- strsplit(field(name), "[[:space:]]+")[[1]]
  w[nzchar(w)]
}
lib <- field("library")
layered <- field("layered") == "true" # above conda's packages, which are in .Library
downloads <- file.path(scratch, "downloads")
problems <- list()
problem <- function(package, detail, remedy = "")
  problems[[length(problems) + 1]] <<- list(package = package, detail = detail, remedy = remedy)

# R has no JSON of its own.
quoted <- function(x) {
  x <- enc2utf8(as.character(x))
  x[is.na(x)] <- ""
  x <- iconv(x, "UTF-8", "UTF-8", sub = "?")
  x <- gsub("\\", "\\\\", x, fixed = TRUE)
  x <- gsub("\"", "\\\"", x, fixed = TRUE)
  x <- gsub("\n", "\\n", x, fixed = TRUE)
  x <- gsub("\t", " ", x, fixed = TRUE)
  paste0("\"", gsub("[[:cntrl:]]", " ", x), "\"")
}
object <- function(x) {
  value <- function(v) if (is.logical(v)) tolower(as.character(v)) else quoted(v)
  paste0("{", paste0(quoted(names(x)), ":", vapply(x, value, ""), collapse = ","), "}")
}
list_of <- function(x) paste0("[", paste0(vapply(x, object, ""), collapse = ","), "]")

source(file.path(scratch, "repositories.R"))

installed <- function() installed.packages(lib.loc = lib, noCache = TRUE)

cleared <- function() unlink(Sys.glob(file.path(lib, "00LOCK*")), recursive = TRUE)

sha256 <- function(files) {
  sums <- system2("sha256sum", shQuote(files), stdout = TRUE)
  sub(" .*", "", sums)
}

ids <- function(ip) paste0(ip[, "Package"], "_", ip[, "Version"])

# What was installed now, with the archive that it was made of: R copies none from a
# repository that is a directory.
fetched <- function(offered, wanted, before) {
  ip <- installed()
  new <- rownames(ip)[!(ids(ip) %in% before) | rownames(ip) %in% wanted]
  lapply(intersect(new, rownames(offered)), function(p) {
    url <- archive_url(offered[p, , drop = FALSE])
    here <- if (startsWith(url, "file:")) local_path(url) else file.path(downloads, basename(url))
    from <- if (is.null(origins[[p]])) list(source = offered[p, "Repository"], url = url) else origins[[p]]
    list(manager = "cran", name = p, version = ip[p, "Version"], source = from$source, url = if (startsWith(from$url, "file:")) "" else from$url,
      sha256 = if (file.exists(here)) sha256(here) else "", requested = p %in% wanted)
  })
}

install <- function() {
  before <- ids(installed())
  pins <- strsplit(words("locked"), "=", fixed = TRUE)
  # As renv::restore does, leave a version that is there. A digest must be verified.
  there <- vapply(pins, function(pin) length(pin) == 2 && paste0(pin[1], "_", pin[2]) %in% before, NA)
  pinned <- vapply(pins, `[`, "", 1)
  wanted <- setdiff(words("packages"), pinned[there])
  if (!length(wanted)) return(list())
  index <- read_index(repositories(releases()[1]))
  offered <- newest(index)
  for (p in setdiff(wanted, c(rownames(offered), pinned))) not_offered(p, index)
  exact <- if (any(!there) && !length(problems)) fetch_pins(pins[!there], index)
  if (length(problems)) return(list())
  # Other agents may reuse what a lock with all digests built, so nothing else gets in.
  closed <- field("fresh") == "true" && all(lengths(pins) == 3)
  offered <- rbind(exact, offered[!closed & !(rownames(offered) %in% pinned), , drop = FALSE])
  dir.create(downloads, showWarnings = FALSE)
  withCallingHandlers(
    install.packages(wanted, lib = lib, contriburl = unique(offered[, "Repository"]), available = offered, type = "source", destdir = downloads,
      Ncpus = max(1L, as.integer(Sys.getenv("OMP_NUM_THREADS", "1"))), INSTALL_opts = c("--no-multiarch", "--no-test-load")),
    warning = function(w) {
      text <- conditionMessage(w)
      if (grepl("^dependenc.* not available", text)) {
        for (p in regmatches(text, gregexpr("(?<=\u2018)[A-Za-z0-9.]+", text, perl = TRUE))[[1]]) not_offered(p, index, needed = TRUE)
      } else if (grepl("non-zero exit status|not available|cannot open|does not exist|failed", text)) problem("", text, build_remedy)
      invokeRestart("muffleWarning")
    })
  for (p in setdiff(wanted, rownames(installed()))) problem(p, "could not be installed", build_remedy)
  cleared()
  fetched(offered, wanted, before)
}

build_remedy <- paste0("see the log of the step: as a rule a library or compiler is missing",
  if (layered) "; install it with manager conda, which may also have the package as r-NAME")

uninstall <- function() {
  for (p in setdiff(words("packages"), rownames(installed()))) {
    if (layered && dir.exists(file.path(.Library, p))) problem(p, "is conda's", "uninstall its conda package with manager conda")
    else problem(p, "is not installed", "see skerry env history")
  }
  if (!length(problems)) remove.packages(words("packages"), lib = lib)
  list()
}

# Packages are built for one minor version of R.
check_r_version <- function() {
  if (nzchar(field("r")) && numeric_version(field("r"))[1, 1:2] != getRversion()[1, 1:2])
    problem("", paste0("the file is for R ", field("r"), ", but the environment has R ", getRversion()),
      paste0("create an environment from the file, without a base or manager; or set the version of R in the file to ", getRversion()))
}

# Needs of a package with the versions that they must have.
needs <- function(description) {
  text <- paste(stats::na.omit(description[c("Depends", "Imports", "LinkingTo")]), collapse = ",")
  entries <- trimws(strsplit(text, ",")[[1]])
  entries <- entries[nzchar(entries)]
  lapply(entries, function(e) {
    m <- regmatches(e, regexec("^([A-Za-z0-9.]+)[[:space:]]*(\\([[:space:]]*([<>=!]+)[[:space:]]*([0-9.-]+)[[:space:]]*\\))?$", e))[[1]]
    list(name = m[2], op = m[4], version = m[5], text = e)
  })
}

check <- function() {
  ip <- installed()
  below <- installed.packages(lib.loc = setdiff(.libPaths(), lib), noCache = TRUE)
  columns <- c("Package", "Version", "Depends", "Imports", "LinkingTo") # an empty library has fewer than others
  all <- rbind(ip[, columns, drop = FALSE], below[!(rownames(below) %in% rownames(ip)), columns, drop = FALSE])
  dirs <- list.dirs(lib, recursive = FALSE, full.names = FALSE)
  for (d in setdiff(dirs, rownames(ip))) problem(d, "is a directory of the library and no package that is whole")
  for (p in rownames(if (layered) all else ip)) {
    own <- p %in% rownames(ip)
    if (own && !file.exists(file.path(lib, p, "Meta", "package.rds"))) problem(p, "has no metadata")
    for (n in needs(all[p, ])) {
      # A package of conda matters only if one of ours hides what it needs.
      if (is.na(n$name) || n$name == "R" || !own && !(n$name %in% rownames(ip))) next
      at <- match(n$name, all[, "Package"])
      if (is.na(at)) problem(p, paste("needs", n$name, "which is not installed"))
      else if (!is.na(n$op) && nzchar(n$op) && !do.call(n$op, list(numeric_version(all[at, "Version"]), numeric_version(n$version))))
        problem(p, paste("needs", n$text, "but", all[at, "Version"], "is installed"))
    }
  }
  wanted <- words("packages")
  if (field("operation") == "uninstall") {
    for (p in intersect(wanted, rownames(ip))) problem(p, "is still installed")
  } else {
    for (p in setdiff(wanted, rownames(ip))) problem(p, "is not installed, although the tool says so")
    if (field("skip_import") != "true") for (p in intersect(wanted, rownames(ip))) loads(p)
  }
  for (entry in union(words("locked"), words("held"))) {
    parts <- strsplit(entry, "=", fixed = TRUE)[[1]]
    if (!(parts[1] %in% rownames(ip)) || ip[parts[1], "Version"] != parts[2]) problem(parts[1], paste("is not version", parts[2]), "to lift a pin, name the package without a version")
  }
  lapply(rownames(ip), function(p) list(manager = "cran", name = p, version = ip[p, "Version"], requested = FALSE))
}

# Each in a process of its own, as an agent's would be.
loads <- function(p) {
  log <- tempfile()
  status <- system2(file.path(R.home("bin"), "R"), c("--vanilla", "-s", "-e", shQuote(sprintf("invisible(loadNamespace(\"%s\"))", p))),
    stdout = log, stderr = log, timeout = 300, env = paste0("R_LIBS=", lib))
  if (status != 0) {
    said <- grep("Error|error|cannot|there is no", readLines(log, warn = FALSE), value = TRUE)
    problem(p, paste("can't be loaded:", paste(utils::head(said, 3), collapse = " ")), "if it needs what a check has not, such as a device, repeat with skip_import")
  }
}

libc <- function() {
  said <- suppressWarnings(tryCatch(system2("ldd", "--version", stdout = TRUE, stderr = FALSE), error = function(e) ""))
  version <- regmatches(said[1], regexpr("[0-9]+\\.[0-9]+$", said[1]))
  if (length(version)) paste("glibc", version) else ""
}

main <- function() {
  Sys.umask("022")
  options(timeout = 600, warn = 1, Ncpus = 1)
  .libPaths(c(lib, .libPaths()))
  fetched <- packages <- list()
  if (field("step") == "check") packages <- check()
  else {
    check_r_version()
    if (layered) trust_host_certificates()
    else if (field("operation") == "create" || field("fresh") == "true") {
      dir.create(lib, recursive = TRUE)
      writeLines(paste("R", getRversion()), file.path(field("prefix"), "skerry-r"))
    }
    if (length(words("packages")) && !length(problems)) {
      dir.create(lib, recursive = TRUE, showWarnings = FALSE)
      cleared()
      fetched <- if (field("operation") == "uninstall") uninstall() else install()
    }
  }
  # Above conda, the platform is that of conda's packages.
  platform <- if (layered) "null" else object(list(os = "linux", arch = R.version$arch, libc = libc(), interpreter = file.path(R.home("bin"), "R"),
    version = as.character(getRversion())))
  result <- paste0("{\"tools\":", object(list(R = as.character(getRversion()))),
    ",\"platform\":", platform,
    ",\"problems\":", list_of(problems), ",\"packages\":", list_of(packages), ",\"fetched\":", list_of(fetched), "}")
  writeLines(result, file.path(scratch, "result.json"), useBytes = TRUE)
  for (p in problems) message("problem: ", p$package, " ", p$detail)
}

main()
