# The part of driver.R that finds packages in repositories.

archives <- file.path(scratch, "pinned")
# Why repositories could not be read. As in install.packages, the others are still used.
unreadable <- character()
# Where the archive of each pinned package came from.
origins <- list()

local_path <- function(url) sub("^file:(//)?", "", url)

# conda's R has its own list of CAs, without those of the site.
trust_host_certificates <- function() {
  bundles <- Filter(file.exists, c("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"))
  if (length(bundles)) Sys.setenv(CURL_CA_BUNDLE = bundles[1])
}

# The environment's Bioconductor release, then others that may have a pinned version.
releases <- function() {
  if (nzchar(field("releases"))) return(words("releases"))
  setRepositories(ind = 2) # the only public way to R's default
  basename(dirname(getOption("repos")[["BioCsoft"]]))
}

# The source directories of all repositories. A Bioconductor directory without releases
# is one repository.
repositories <- function(release) {
  root <- field("bioconductor")
  bioconductor <- if (!nzchar(root)) NULL
    else if (startsWith(root, "file:") && !dir.exists(file.path(local_path(root), "packages"))) root
    else file.path(root, "packages", release, c("bioc", "data/annotation", "data/experiment", "workflows", "books"))
  contrib.url(c(bioconductor, sub("^[^=]*=", "", words("repositories"))), "source")
}

# One repository's index. R warns about each form of it that a server lacks, and reads
# PACKAGES.gz only from a server; renv reads it from a directory too.
read_packages <- function(contrib, filters) {
  from <- contrib
  index <- file.path(local_path(contrib), c("PACKAGES.gz", "PACKAGES.rds", "PACKAGES"))
  if (startsWith(contrib, "file:") && identical(file.exists(index), c(TRUE, FALSE, FALSE))) {
    dir.create(copy <- tempfile())
    file.copy(index[1], file.path(copy, "PACKAGES"))
    from <- paste0("file://", copy)
  }
  old <- options(timeout = 60)
  on.exit(options(old))
  db <- withCallingHandlers(available.packages(from, type = "source", filters = filters), warning = function(w) {
    if (grepl("unable to access index|cannot open (compressed )?file", conditionMessage(w))) stop(conditionMessage(w), call. = FALSE)
    invokeRestart("muffleWarning")
  })
  db[, "Repository"] <- paste0(rep(contrib, nrow(db)), substring(db[, "Repository"], nchar(from) + 1))
  db
}

# The entries of the repositories: all of them, and those that this R can install.
read_index <- function(contribs) {
  all <- usable <- available.packages(character(), type = "source")
  for (contrib in contribs) tryCatch({
    all <- rbind(all, read_packages(contrib, list()))
    usable <- rbind(usable, read_packages(contrib, c("R_version", "OS_type", "subarch")))
  }, error = function(e) {
    message("cannot read ", contrib, ": ", conditionMessage(e))
    unreadable <<- union(unreadable, contrib)
  })
  list(contribs = contribs, all = all, usable = usable)
}

# The highest version of each package, from the first repository that has it.
newest <- function(index) {
  db <- index$usable
  several <- db[, "Package"] %in% db[duplicated(db[, "Package"]), "Package"]
  rank <- numeric(nrow(db))
  if (any(several)) rank[several] <- xtfrm(package_version(db[several, "Version"], strict = FALSE))
  db <- db[order(-rank), , drop = FALSE]
  db[!duplicated(db[, "Package"]), , drop = FALSE]
}

archive_url <- function(db) {
  file.path(db[, "Repository"], ifelse(is.na(db[, "File"]), paste0(db[, "Package"], "_", db[, "Version"], ".tar.gz"), db[, "File"]))
}

# Reports a package or version that no repository has.
not_found <- function(p, what, remedy) {
  if (nzchar(field("bioconductor"))) what <- paste0(what, " (Bioconductor ", releases()[1], ")")
  else if (field("asks_bioconductor") == "true") remedy <- "ask the runner's admin to set environments.bioconductor: this runner has no mirror of it"
  else remedy <- paste0(remedy, "; for a package of Bioconductor, use manager bioconductor")
  # Many mirrors have only Bioconductor's software.
  down <- grep("/(data/annotation|data/experiment|workflows|books)/src/contrib$", unreadable, value = TRUE, invert = TRUE)
  if (length(down)) {
    what <- paste0(what, ", and the index of ", paste(down, collapse = " and "), " can't be read")
    remedy <- "ask the runner's admin: the source may not be reachable, or be no repository"
  }
  problem(p, what, remedy)
}

# Reports a package that has no version for this R, or none that another package accepts.
not_offered <- function(p, index, needed = FALSE) {
  if (p %in% index$usable[, "Package"]) return(problem(p, "is needed in another version than the one that is pinned or in the repositories", "install a version that fits as NAME==VERSION"))
  if (p %in% index$all[, "Package"]) return(unsuitable(index$all[match(p, index$all[, "Package"]), ]))
  not_found(p, paste0(if (needed) "is needed, but ", "is in none of the repositories"), "check the name; R's own packages are there already")
}

unsuitable <- function(entry) {
  r <- Filter(function(n) identical(n$name, "R"), needs(entry))
  why <- if (identical(entry[["OS_type"]], "windows") || !length(r)) "is for another platform" else paste0("needs ", r[[1]]$text, ", but this is R ", getRversion())
  problem(entry[["Package"]], paste("version", entry[["Version"]], why), "install another version as NAME==VERSION, or create an environment with manager conda and another r-base")
}

# Where a version may be: as an index lists it, in the archive of CRAN or Artifactory,
# or beside the newest one, as in Nexus and Bioconductor.
locations <- function(p, version, index) {
  listed <- index$all[index$all[, "Package"] == p & index$all[, "Version"] == version, , drop = FALSE]
  contribs <- unique(c(index$contribs[vapply(index$contribs, function(c) any(startsWith(index$all[index$all[, "Package"] == p, "Repository"], c)), NA)],
    rev(index$contribs)))
  dirs <- c(file.path(contribs, "Archive", p), contribs, file.path(contribs, "Archive", p, version))
  list(source = c(listed[, "Repository"], dirs), url = c(if (nrow(listed)) archive_url(listed), file.path(dirs, paste0(p, "_", version, ".tar.gz"))))
}

# A server may answer with a page of its own for a file that it lacks.
is_package <- function(file, p) {
  tryCatch(any(grepl(paste0("^(\\./)?", p, "/DESCRIPTION$"), untar(file, list = TRUE))), error = function(e) FALSE, warning = function(w) FALSE)
}

download <- function(url, file) {
  if (startsWith(url, "file:")) return(file.exists(local_path(url)) && file.copy(local_path(url), file, overwrite = TRUE, copy.mode = FALSE))
  tryCatch(download.file(url, file, quiet = TRUE, mode = "wb") == 0, error = function(e) FALSE, warning = function(w) {
    if (!grepl("404", conditionMessage(w))) message(conditionMessage(w))
    FALSE
  })
}

# Downloads a pin, which is a name, a version and possibly a digest. It returns "found",
# "differs" or "missing".
fetch_pin <- function(pin, index) {
  file <- file.path(archives, paste0(pin[1], "_", pin[2], ".tar.gz"))
  at <- locations(pin[1], pin[2], index)
  outcome <- "missing"
  for (i in which(!duplicated(at$url))) {
    if (!download(at$url[i], file)) next
    if (length(pin) > 2 && sha256(file) != pin[3]) outcome <- "differs"
    else if (is_package(file, pin[1])) {
      origins[[pin[1]]] <<- list(source = at$source[[i]], url = at$url[[i]])
      return("found")
    }
  }
  outcome
}

# Returns the index of a repository that has exactly the pinned versions.
fetch_pins <- function(pins, index) {
  dir.create(archives)
  others <- NULL
  for (pin in pins) {
    outcome <- fetch_pin(pin, index)
    if (outcome == "missing" && length(releases()) > 1) {
      if (is.null(others)) others <- read_index(setdiff(unlist(lapply(releases()[-1], repositories)), index$contribs))
      outcome <- fetch_pin(pin, others)
    }
    if (outcome == "missing") not_found(pin[1], paste("version", pin[2], "is in none of the repositories"), "check the version, or name the package without one")
    if (outcome == "differs") problem(pin[1], paste("the file of version", pin[2], "is not the one that was locked"), "repeat the call: the download may have been cut")
  }
  if (length(problems)) return(NULL)
  tools::write_PACKAGES(archives, type = "source")
  exact <- read_index(paste0("file://", archives))
  for (p in setdiff(exact$all[, "Package"], exact$usable[, "Package"])) unsuitable(exact$all[p, ])
  exact$usable
}
