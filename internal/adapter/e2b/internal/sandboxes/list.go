package sandboxes

import (
	"cmp"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"skerry.internal/internal/adapter/e2b/internal/access"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// listQuery selects a page of sandboxes. Its token is the id of the last one before it.
type listQuery struct {
	labels    map[string]string
	states    []string
	after     time.Time
	ascending bool
	limit     int
	token     string
}

func badParameter(name, remedy string) error {
	return protocol.Errorf(http.StatusBadRequest, "%s: the value is not valid; %s", name, remedy)
}

func parseListQuery(values url.Values) (q listQuery, err error) {
	q = listQuery{labels: map[string]string{}, states: []string{running, paused}, limit: 100}
	for name, all := range values {
		switch value := strings.Join(all, ","); name {
		case "metadata":
			err = parseMetadata(value, q.labels)
		case "template":
			q.labels[access.LabelTemplate] = value
		case "state":
			if q.states = strings.Split(value, ","); slices.ContainsFunc(q.states, func(s string) bool { return s != running && s != paused }) {
				err = badParameter(name, "use running, paused or both")
			}
		case "startedAfter":
			if q.after, err = time.Parse(time.RFC3339, value); err != nil {
				err = badParameter(name, "use a time such as 2030-01-31T12:00:00Z")
			}
		case "order":
			if q.ascending = value == "asc"; !q.ascending && value != "desc" {
				err = badParameter(name, "use asc or desc")
			}
		case "limit":
			if q.limit, err = strconv.Atoi(value); err != nil || q.limit < 1 {
				err = badParameter(name, "use a number from 1")
			}
		case "nextToken":
			q.token = protocol.InstanceID(value)
		default:
			err = protocol.Unsupported("the parameter "+strconv.Quote(name[:min(len(name), 100)]), "leave it out")
		}
		if err != nil {
			return q, err
		}
	}
	q.labels[access.LabelKind] = access.KindSandbox
	return q, nil
}

// parseMetadata reads a query string whose names and values the SDKs escape twice.
func parseMetadata(text string, labels map[string]string) error {
	pairs, err := url.ParseQuery(text)
	if err != nil {
		return badParameter("metadata", "use a query string such as run=42&user=ada")
	}
	unescape := func(s string) string {
		plain, _ := url.PathUnescape(s) // a text that is not escaped stays
		return strings.ToValidUTF8(cmp.Or(plain, s), "\uFFFD")
	}
	for name := range pairs {
		labels[unescape(name)] = unescape(pairs.Get(name))
	}
	return nil
}

func (s *Service) list(w http.ResponseWriter, r *http.Request) error {
	q, err := parseListQuery(r.URL.Query())
	if err != nil {
		return err
	}
	if r.URL.Path == "/sandboxes" { // the first version has no pages
		q.states, q.limit = []string{running}, math.MaxInt
	}
	all, err := instanceio.Retry(r.Context(), func(bool) ([]*skerryv1.Instance, error) {
		return access.List(r.Context(), s.api, &skerryv1.ListInstancesRequest{Labels: q.labels})
	})
	if err != nil {
		return err
	}
	if q.ascending {
		slices.Reverse(all)
	}
	all = slices.DeleteFunc(all, func(in *skerryv1.Instance) bool {
		return !slices.Contains(q.states, state(in)) || created(in).Before(q.after) || q.token != "" && (in.Id == q.token || in.Id < q.token == q.ascending)
	})
	if len(all) > q.limit {
		all = all[:q.limit]
		w.Header().Set("X-Next-Token", protocol.SandboxID(all[q.limit-1].Id))
	}
	out := make([]object, len(all))
	for i, in := range all {
		out[i] = s.info(in)
	}
	protocol.Respond(w, http.StatusOK, out)
	return nil
}

// metrics returns one sample of the present. The cluster's history is in Prometheus.
func (s *Service) metrics(w http.ResponseWriter, r *http.Request) error {
	res, err := s.get(r.Context(), &skerryv1.GetInstanceRequest{InstanceId: protocol.InstanceID(r.PathValue("id")), Usage: true})
	if err != nil {
		return err
	}
	const slack = 5 // seconds, for a caller whose range ends at its own present
	now, out := time.Now().UTC().Truncate(time.Second), []object{}
	start, err1 := strconv.ParseInt(cmp.Or(r.URL.Query().Get("start"), "0"), 10, 64)
	end, err2 := strconv.ParseInt(cmp.Or(r.URL.Query().Get("end"), strconv.FormatInt(now.Unix(), 10)), 10, 64)
	if err1 != nil || err2 != nil {
		return badParameter("start or end", "use Unix seconds")
	}
	if u := res.Usage; u != nil && start <= now.Unix() && now.Unix()-slack <= end {
		out = append(out, object{"timestamp": now, "timestampUnix": now.Unix(), "cpuCount": int(math.Ceil(u.CpuLimit)), "cpuUsedPct": 100 * u.Cpus / max(u.CpuLimit, 0.001),
			"memUsed": u.MemoryBytes, "memTotal": u.MemoryLimitBytes, "memCache": 0, "diskUsed": res.Instance.DiskBytes, "diskTotal": u.DiskLimitBytes})
	}
	protocol.Respond(w, http.StatusOK, out)
	return nil
}
