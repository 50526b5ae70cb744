# Reads the output of go test -v, and prints one line per package and reason for
# skipping: the number of tests, the reason, and the first names.
/^=== (RUN|CONT|NAME)/ { test = $3 }
/^[[:space:]]+[^[:space:]]+\.go:[0-9]+: / {
	said[test] = $0
	sub(/^[[:space:]]+[^[:space:]]+ /, "", said[test])
}
/^[[:space:]]*--- SKIP: / {
	why = said[$3] == "" ? "no reason given" : substr(said[$3], 1, 200)
	if (!(why in count)) order[reasons++] = why
	if (++count[why] <= 3) names[why] = names[why] (count[why] > 1 ? ", " : "") $3
}
/^(ok|FAIL)[[:space:]]+[^[:space:]]/ {
	sub(/^skerry\.internal\//, "", $2)
	for (i = 0; i < reasons; i++) {
		why = order[i]
		printf "  %s: %d skipped: %s (%s%s)\n", $2, count[why], why, names[why], (count[why] > 3 ? ", ..." : "")
	}
	reasons = 0
	split("", count)
	split("", names)
	split("", said)
}
