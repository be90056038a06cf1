package webhook

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/fsm/machine"
)

var twoAlertmanagers = Config{URL: "http://a.test/secret, http://b.test/secret", Format: Alertmanager}

// firing lets a time pass, and counts the alerts of an Alertmanager that has started empty before it.
func (l *lab) firing(host string, d time.Duration) (firing, resolved int) {
	before := len(l.made())
	time.Sleep(d)
	ends := map[string]time.Time{}
	for _, a := range l.made()[before:] {
		var list []struct {
			Labels           json.RawMessage
			StartsAt, EndsAt time.Time
		}
		if err := json.Unmarshal([]byte(a.body), &list); err != nil {
			l.t.Fatal(err)
		}
		for _, alert := range list {
			if a.host == host && !alert.EndsAt.Before(alert.StartsAt) {
				ends[string(alert.Labels)] = alert.EndsAt
			}
		}
	}
	for _, end := range ends {
		if end.After(time.Now()) {
			firing++
		}
	}
	return firing, len(ends) - firing
}

func TestAlertsAreSentEachMinuteUntilTheyEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, func(attempt) (*http.Response, error) { return answered(200) })
		l.runWith("n1", twoAlertmanagers)
		l.runWith("n2", twoAlertmanagers)
		time.Sleep(time.Second)
		l.deviate("ship")
		l.deviate("cancel")
		for minute := range 116 {
			if minute == 10 {
				l.change(func() { l.leader = "n2" })
			}
			host := []string{"a.test", "b.test"}[minute%2]
			if n, _ := l.firing(host, 61*time.Second); n != 2 {
				t.Fatalf("in minute %d, %s gets %d alerts", minute, host, n)
			}
		}
		time.Sleep(time.Hour)
		if made := l.made(); len(made) > 2*125 || made[len(made)-1].at > 2*time.Hour+time.Second {
			t.Errorf("%d requests, the last one after %s", len(made), made[len(made)-1].at)
		}
	})
}

func TestOneAlertmanagerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var back atomic.Bool
		l := newLab(t, func(a attempt) (*http.Response, error) {
			if a.host == "a.test" && !back.Load() {
				return nil, nil
			}
			return answered(200)
		})
		s := l.runWith("n1", twoAlertmanagers)
		time.Sleep(time.Second)
		l.deviate("ship")
		l.deviate("cancel")
		time.Sleep(3 * time.Second)
		if st := s.Status(); st.GetDelivered() != 2 || st.GetReceiver() != "a.test, b.test" {
			t.Errorf("the other one waits: %v", st)
		}
		if _, err := s.Test(t.Context(), "c1"); err == nil || !strings.Contains(err.Error(), "a.test") {
			t.Errorf("a test message: %v", err)
		}
		time.Sleep(time.Minute)
		if e := s.Status().GetLastError(); !strings.Contains(e, "a.test") || strings.Contains(e, "secret") {
			t.Errorf("the last error is %q", e)
		}
		back.Store(true)
		if n, _ := l.firing("a.test", time.Minute); n != 2 || s.Status().GetLastError() != "" {
			t.Errorf("when it is back, it gets %d alerts: %v", n, s.Status())
		}
	})
}

// deleting is a catalog that deletes all specifications at once.
type deleting struct {
	undecided
	deleted *atomic.Bool
}

func (d deleting) DeletedSince(machine.SpecKey, time.Time) bool { return d.deleted.Load() }

func TestDeletionResolvesAlerts(t *testing.T) {
	for _, after := range []time.Duration{time.Second, 90 * time.Minute} { // with the topic, and when it is over
		synctest.Test(t, func(t *testing.T) {
			var deleted atomic.Bool
			cfg := twoAlertmanagers
			cfg.Decisions = deleting{deleted: &deleted}
			l := newLab(t, func(attempt) (*http.Response, error) { return answered(200) })
			l.runWith("n1", cfg)
			time.Sleep(time.Second)
			l.deviate("ship")
			time.Sleep(after)
			l.change(func() { deleted.Store(true) })
			l.deviate("cancel")
			if firing, resolved := l.firing("b.test", 2*time.Minute); firing != 0 || resolved != 1 {
				t.Errorf("deleted after %s: %d alerts fire, %d are resolved", after, firing, resolved)
			}
		})
	}
}

func TestAddresses(t *testing.T) {
	c := Config{URL: "http://u:p,w@a.test/x?y=1,2,https://b.test", Format: Alertmanager, Every: time.Hour}
	if got := c.addresses(); !slices.Equal(got, []string{"http://u:p,w@a.test/x?y=1,2", "https://b.test"}) || c.Check() != nil {
		t.Errorf("%q, %v", got, c.Check())
	}
	if c.URL += ",htp://c.test"; c.Check() == nil {
		t.Error("a wrong address passes")
	}
	if c.Format = CloudEvents; len(c.addresses()) != 1 {
		t.Errorf("another format has the addresses %q", c.addresses())
	}
}

func TestDrillsAreToldOnRequest(t *testing.T) {
	if c := (Config{Specs: []string{"spex-drill"}, Decisions: undecided{}}); c.mutes(machine.SpecKey{Namespace: "default", Name: "spex-drill", Version: 1}, "", time.Now()) {
		t.Error("a drill is not told, although Specs names it")
	}
}
