package scrape

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"pgregory.net/rapid"
)

type fataler interface{ Fatal(...any) }

func mustRead(t fataler, process, text string) reading {
	families, err := parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	r, err := newReading(process, families)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// simulatedPilot has a counter whose series begin with their first event.
type simulatedPilot struct {
	pilot
	process int
	events  map[string]int
	sent    reading
}

func (p *simulatedPilot) send(t fataler) reading {
	text := "# TYPE skerry_events_total counter\n"
	for kind, n := range p.events {
		text += fmt.Sprintf("skerry_events_total{kind=%q} %d\n", kind, n)
	}
	p.sent = mustRead(t, fmt.Sprint(p.process), text)
	return mustRead(t, fmt.Sprint(p.process), text)
}

// database applies Prometheus' rule: a first sample adds nothing, and a fall is a reset.
type database struct {
	last     map[string]float64
	increase float64
}

func (d *database) ingest(seat string, families []*dto.MetricFamily) {
	for _, family := range families {
		for _, m := range family.GetMetric() {
			key, v := seat+m.GetLabel()[0].GetValue(), m.GetCounter().GetValue()
			if last, ok := d.last[key]; ok && v >= last {
				d.increase += v - last
			} else if ok {
				d.increase += v
			}
			d.last[key] = v
		}
	}
}

type simulation struct {
	t       *rapid.T
	now     time.Time
	pilots  map[string]*simulatedPilot
	seats   *seats
	readers map[string]*database
	events  int
}

func (s *simulation) list() (out []pilot) {
	for _, name := range slices.Sorted(maps.Keys(s.pilots)) {
		out = append(out, s.pilots[name].pilot)
	}
	return out
}

func (s *simulation) collect(p *simulatedPilot) {
	if s.seats.inherited(p.name) {
		s.seats.resume(p.name, p.sent)
	}
	s.seats.add(p.name, p.send(s.t), s.now)
}

func (s *simulation) scrape(reader string) {
	s.now = s.now.Add(zeroFor)
	for _, seat := range s.seats.update(s.now) {
		if p := s.pilots[s.seats.pilotOf(seat)]; p != nil {
			s.collect(p)
		}
		s.readers[reader].ingest(seat, s.seats.show(seat, reader, s.now))
	}
}

// settle checks that two scrapes bring each reader up to date.
func (s *simulation) settle() {
	for _, reader := range []string{"a", "b"} {
		s.scrape(reader)
		s.scrape(reader)
		if got := s.readers[reader].increase; got != float64(s.events) {
			s.t.Fatalf("reader %s has counted %v of %d events", reader, got, s.events)
		}
	}
}

func (s *simulation) withPilot(do func(*simulatedPilot)) func(*rapid.T) {
	return func(t *rapid.T) {
		if len(s.pilots) > 0 {
			do(s.pilots[rapid.SampledFrom(s.list()).Draw(t, "pilot").name])
		}
	}
}

func TestSeatsCountEveryEventOnceInBoundedSeries(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := &simulation{t: t, now: time.Unix(1e9, 0), pilots: map[string]*simulatedPilot{},
			readers: map[string]*database{"a": {last: map[string]float64{}}, "b": {last: map[string]float64{}}}}
		s.seats = newSeats(s.list, s.now)
		started, most := 0, 0
		work := func(p *simulatedPilot) {
			p.events[rapid.SampledFrom([]string{"x", "y"}).Draw(t, "kind")]++
			s.events++
		}
		t.Repeat(map[string]func(*rapid.T){
			"start": func(*rapid.T) {
				started++
				name := fmt.Sprint("pilot", started)
				s.pilots[name] = &simulatedPilot{pilot: pilot{name, "cpu"}, events: map[string]int{}}
				most = max(most, len(s.pilots))
			},
			"work":   s.withPilot(work),
			"scrape": func(t *rapid.T) { s.scrape(rapid.SampledFrom([]string{"a", "b"}).Draw(t, "reader")) },
			"end": s.withPilot(func(p *simulatedPilot) {
				s.seats.update(s.now)
				s.collect(p)
				delete(s.pilots, p.name)
			}),
			"a reading arrives late": s.withPilot(func(p *simulatedPilot) {
				s.scrape("a")
				early := p.send(t)
				work(p)
				s.collect(p)
				s.seats.add(p.name, early, s.now)
			}),
			"restart the daemon": s.withPilot(func(p *simulatedPilot) {
				s.scrape("a")
				p.process, p.events, p.sent = p.process+1, map[string]int{}, reading{}
			}),
			"change the leader": func(*rapid.T) {
				s.settle()
				s.withPilot(work)(t)
				s.seats = newSeats(s.list, s.now)
			},
			"wait": func(*rapid.T) {
				s.settle()
				s.now = s.now.Add(keepVacant + time.Second)
				if seats := s.seats.update(s.now); len(seats) != len(s.pilots) {
					t.Fatalf("%v remain for %d pilots", seats, len(s.pilots))
				}
			},
		})
		s.settle()
		if n := len(s.readers["a"].last); n > 2*most {
			t.Fatalf("%d series for at most %d pilots", n, most)
		}
	})
}

func textOf(t *testing.T, families []*dto.MetricFamily) string {
	var text strings.Builder
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(&text, family); err != nil {
			t.Fatal(err)
		}
	}
	return text.String()
}

func histogram(bound string) string {
	return "# TYPE skerry_s histogram\nskerry_s_bucket{le=\"" + bound + "\"} 1\nskerry_s_bucket{le=\"+Inf\"} 2\nskerry_s_sum 3.5\nskerry_s_count 2\n"
}

func TestSumsOfTwoPilots(t *testing.T) {
	for name, c := range map[string]struct{ second, want string }{
		"same buckets":  {histogram("1"), "skerry_s_bucket{le=\"1\"} 2\nskerry_s_bucket{le=\"+Inf\"} 4\nskerry_s_sum 7\nskerry_s_count 4\n"},
		"other buckets": {histogram("2"), strings.TrimPrefix(histogram("2"), "# TYPE skerry_s histogram\n")},
		"now a gauge":   {"skerry_s 1\n", ""},
	} {
		s, now := sums{}, time.Now()
		s.add(mustRead(t, "", histogram("1")), map[string]count{}, now)
		s.add(mustRead(t, "", c.second), map[string]count{}, now)
		// A reader that comes later gets no 0 first.
		_, got, _ := strings.Cut(textOf(t, s.show("new", now.Add(newFor+time.Second))), "histogram\n")
		if got != c.want {
			t.Errorf("%s:\n%s\nwant:\n%s", name, got, c.want)
		}
	}
}

func counters(prefix string, n int) string {
	var text strings.Builder
	text.WriteString("# TYPE skerry_n counter\n")
	for i := range n {
		fmt.Fprintf(&text, "skerry_n{id=\"%s%d\"} 1\n", prefix, i)
	}
	return text.String()
}

func TestSumsStayWithinTheLimit(t *testing.T) {
	s, counted := sums{}, map[string]count{}
	for _, prefix := range []string{"a", "b"} {
		s.add(mustRead(t, "", counters(prefix, maxSeries*2/3)), counted, time.Now())
	}
	if len(s) != maxSeries*2/3 || len(counted) != len(s) {
		t.Errorf("%d sums and %d counts", len(s), len(counted))
	}
}
