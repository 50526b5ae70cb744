# One step of a change of an R environment: reads plan.dcf, does what it says to
# the prefix and leaves result.json. It runs in the step's sandbox under the host's
# R, without any profile (--vanilla), with R's own packages alone.

args <- commandArgs(trailingOnly = TRUE)
scratch <- args[[1]]
fields <- read.dcf(file.path(scratch, "plan.dcf"))
field <- function(name) if (name %in% colnames(fields)) unname(fields[1, name]) else ""
words <- function(name) {
  w <- strsplit(field(name), "[[:space:]]+")[[1]]
  w[nzchar(w)]
}
lib <- file.path(field("prefix"), "lib", "R", "library")
downloads <- file.path(scratch, "downloads")
archives <- file.path(scratch, "locked", "src", "contrib") # of a lock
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

repositories <- function() {
  pairs <- strsplit(words("repositories"), "=", fixed = TRUE)
  stats::setNames(vapply(pairs, function(p) paste(p[-1], collapse = "="), ""), vapply(pairs, `[[`, "", 1))
}

# What sources have; a mirror can answer anything, so that what it says is looked at.
available <- function(repos) {
  out <- tryCatch(available.packages(repos = repos, type = "source", ignore_repo_cache = TRUE),
    error = function(e) { problem("", paste("the repositories can't be read:", conditionMessage(e))); NULL },
    warning = function(w) { problem("", paste("the repositories can't be read:", conditionMessage(w)),
      "ask the runner's admin: the source may not be reachable, or be no repository"); NULL })
  if (is.null(out)) return(NULL)
  out
}

installed <- function() installed.packages(lib.loc = lib, noCache = TRUE)

cleared <- function() unlink(Sys.glob(file.path(lib, "00LOCK*")), recursive = TRUE)

sha256 <- function(files) {
  sums <- system2("sha256sum", shQuote(files), stdout = TRUE)
  sub(" .*", "", sums)
}

# Where the archives of a lock came from, by file name.
origins <- list()

ids <- function(ip) paste0(ip[, "Package"], "_", ip[, "Version"])

# What was installed now, with the archive that it was made of: R copies none from a
# repository that is a directory.
fetched <- function(available, before) {
  ip <- installed()
  wanted <- words("packages")
  new <- rownames(ip)[!(ids(ip) %in% before) | rownames(ip) %in% wanted]
  lapply(new, function(p) {
    file <- paste0(p, "_", ip[p, "Version"], ".tar.gz")
    url <- if (!is.null(origins[[file]])) origins[[file]]
      else if (p %in% rownames(available) && available[p, "Version"] == ip[p, "Version"]) paste0(available[p, "Repository"], "/", file)
      else ""
    here <- c(file.path(c(downloads, archives), file), if (startsWith(url, "file:")) sub("^file://", "", url))
    here <- here[file.exists(here)]
    list(manager = "cran", name = p, version = ip[p, "Version"], source = if (nzchar(url)) dirname(url) else "",
      url = if (startsWith(url, "file:")) "" else url, sha256 = if (length(here)) sha256(here[1]) else "", requested = p %in% wanted)
  })
}

install <- function() {
  repos <- repositories()
  a <- available(repos)
  if (is.null(a)) return(list())
  wanted <- words("packages")
  pinned <- sub("=.*", "", words("locked")) # may be in the archive only
  for (p in setdiff(wanted, c(rownames(a), pinned)))
    problem(p, "is in none of the repositories", "check the name; R's own packages are there already")
  if (length(problems)) return(list())
  dir.create(downloads, showWarnings = FALSE)
  local <- if (nzchar(field("locked"))) locked(repos, a) else repos
  if (length(problems)) return(list())
  offered <- if (length(pinned)) available(local) else a
  if (length(pinned) && field("fresh") != "true") {
    offered <- rbind(offered, a[!(rownames(a) %in% pinned), , drop = FALSE])
    local <- c(local, repos)
  }
  before <- ids(installed())
  withCallingHandlers(
    install.packages(wanted, lib = lib, repos = local, available = offered, type = "source", destdir = downloads, quiet = FALSE, keep_outputs = FALSE,
      Ncpus = max(1L, as.integer(Sys.getenv("OMP_NUM_THREADS", "1"))), INSTALL_opts = c("--no-multiarch", "--no-test-load")),
    warning = function(w) {
      text <- conditionMessage(w)
      if (grepl("non-zero exit status|not available|cannot open|failed", text)) problem("", text, "see the log of the step")
      invokeRestart("muffleWarning")
    })
  there <- rownames(installed())
  for (p in setdiff(wanted, there))
    problem(p, "could not be installed", "see the log of the step: as a rule a library or compiler is missing")
  cleared()
  fetched(a, before)
}

# The very versions of a lock, from the repositories' archives where they are no
# longer the newest, as a repository of its own.
locked <- function(repos, a) {
  dir <- archives
  dir.create(dir, recursive = TRUE)
  for (entry in words("locked")) {
    parts <- strsplit(entry, "=", fixed = TRUE)[[1]]
    file <- paste0(parts[1], "_", parts[2], ".tar.gz")
    urls <- c(if (parts[1] %in% rownames(a)) paste0(a[parts[1], "Repository"], "/", file),
      paste0(sub("/$", "", repos), "/src/contrib/Archive/", parts[1], "/", file))
    got <- FALSE
    for (u in urls) {
      got <- tryCatch(download.file(u, file.path(dir, file), quiet = TRUE, mode = "wb") == 0, error = function(e) FALSE, warning = function(w) FALSE)
      if (got) { origins[[file]] <<- u; break }
    }
    if (!got) problem(parts[1], paste("version", parts[2], "is in none of the repositories"))
    else if (length(parts) > 2 && sha256(file.path(dir, file)) != parts[3])
      problem(parts[1], paste("the file of version", parts[2], "is not the one that was locked"), "repeat the call: the download may have been cut")
  }
  if (!length(problems)) tools::write_PACKAGES(dir, type = "source")
  c(locked = paste0("file://", file.path(scratch, "locked")))
}

uninstall <- function() {
  there <- rownames(installed())
  for (p in setdiff(words("packages"), there)) problem(p, "is not installed", "see skerry env history")
  if (!length(problems)) remove.packages(words("packages"), lib = lib)
  list()
}

# Needs of a package with the versions that they must have.
needs <- function(description) {
  text <- paste(stats::na.omit(description[c("Depends", "Imports", "LinkingTo")]), collapse = ",")
  entries <- trimws(strsplit(text, ",")[[1]])
  entries <- entries[nzchar(entries)]
  lapply(entries, function(e) {
    m <- regmatches(e, regexec("^([A-Za-z0-9.]+)[[:space:]]*(\\(([<>=]+)[[:space:]]*([0-9.-]+)\\))?$", e))[[1]]
    list(name = m[2], op = m[4], version = m[5], text = e)
  })
}

check <- function() {
  ip <- installed()
  base <- installed.packages(lib.loc = .Library, priority = "base", noCache = TRUE)
  all <- rbind(ip[, c("Package", "Version"), drop = FALSE], installed.packages(lib.loc = setdiff(.libPaths(), lib), noCache = TRUE)[, c("Package", "Version"), drop = FALSE])
  dirs <- list.dirs(lib, recursive = FALSE, full.names = FALSE)
  for (d in setdiff(dirs, rownames(ip))) problem(d, "is a directory of the library and no package that is whole")
  for (p in rownames(ip)) {
    if (!file.exists(file.path(lib, p, "Meta", "package.rds"))) problem(p, "has no metadata")
    for (n in needs(ip[p, ])) {
      if (is.na(n$name) || n$name == "R") next
      at <- match(n$name, all[, "Package"])
      if (is.na(at)) problem(p, paste("needs", n$name, "which is not installed"))
      else if (!is.na(n$op) && nzchar(n$op) && !do.call(n$op, list(utils::compareVersion(all[at, "Version"], n$version), 0)))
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
  status <- system2(file.path(R.home("bin"), "R"), c("--vanilla", "--no-echo", "-e", shQuote(sprintf("invisible(loadNamespace(\"%s\"))", p))),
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
    if (field("operation") == "create" || field("fresh") == "true") {
      dir.create(lib, recursive = TRUE)
      writeLines(paste("R", getRversion()), file.path(field("prefix"), "skerry-r"))
    }
    if (length(words("packages"))) {
      dir.create(lib, recursive = TRUE, showWarnings = FALSE)
      cleared()
      fetched <- if (field("operation") == "uninstall") uninstall() else install()
    }
  }
  result <- paste0("{\"tools\":", object(list(R = as.character(getRversion()))),
    ",\"platform\":", object(list(os = "linux", arch = R.version$arch, libc = libc(), interpreter = file.path(R.home("bin"), "R"),
      version = as.character(getRversion()))),
    ",\"problems\":", list_of(problems), ",\"packages\":", list_of(packages), ",\"fetched\":", list_of(fetched), "}")
  writeLines(result, file.path(scratch, "result.json"), useBytes = TRUE)
  for (p in problems) message("problem: ", p$package, " ", p$detail)
}

main()
