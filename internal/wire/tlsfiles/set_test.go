package tlsfiles

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"
)

func TestNoCertificateOfAFileIsSkipped(t *testing.T) {
	good := string(authority(t).Cert)
	for name, first := range map[string]string{
		"cut": good[:200] + "\n", "not base64": good[:100] + "!" + good[101:], "indented": " " + good, "after a byte order mark": "\ufeff" + good,
	} {
		if _, err := certificates("ca.crt", []byte(first+good)); err == nil || !strings.Contains(err.Error(), "only 1 of its 2") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if list, err := certificates("ca.crt", []byte("subject=old\n# "+good+good)); len(list) != 1 || err != nil {
		t.Errorf("commented out: %d certificates, %v", len(list), err)
	}
}

func TestWhenACertificateIsAboutToEnd(t *testing.T) {
	const day = 24 * time.Hour
	end := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for life, alarm := range map[time.Duration]time.Duration{365 * day: 7 * day, day: 6 * time.Hour, 20 * time.Minute: 10 * time.Minute} {
		former := &x509.Certificate{NotAfter: end.Add(-life)}
		s := &Set{Authorities: []*x509.Certificate{former, {NotBefore: end.Add(-life), NotAfter: end}}}
		for left, want := range map[time.Duration]int{alarm: 0, alarm - time.Second: 1, -day: 1} {
			if got := s.alarms(end.Add(-left)); len(got) != want {
				t.Errorf("%v of %v are left: %q", left, life, got)
			}
		}
	}
}
