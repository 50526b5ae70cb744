# Converts the sections of docs/reference/cli.md about one program to a man page.
/^```/ { fenced = !fenced; next }
!fenced && /^#/ { wanted = $2 == program; sub(/^#+ /, ""); title = $0 }
!fenced || !wanted { next }
{ gsub(/\\/, "&e"); gsub(/-/, "\\-") }
title == program { printf ".TH %s 1 \"\" Skerry\n.SH NAME\n%s \\- %s\n.SH COMMANDS\n", toupper(program), program, $0 }
title != "" { printf ".SS %s\n.fi\n", title; title = "" }
/^Usage:/ { print ".nf" }
{ print $0 == "" ? ".sp" : "\\&" $0 }
