package falsealarm

import "testing"

func TestFieldsThatTellAnOrigin(t *testing.T) {
	for _, c := range []struct {
		field, value        string
		isOrigin, isRelease bool
	}{
		{"serviceVersion", "blue", true, true},
		{"git_sha", "0a1b2c3", true, true},
		{"build_number", "812", true, true},
		{"version", "1.4.0", true, true},
		{"version", "7", true, false},
		{"terms_version", "spring", true, false},
		{"k8s.pod.name", "web-1", true, false},
		{"agent", "v2.1", true, false},
		{"release_reason", "paid", false, false},
		{"price", "2.50", false, false},
		{"id", "x", false, false},
	} {
		isOrigin, isRelease := mayTellOrigin(c.field, c.value), tellsRelease(c.field, c.value)
		if isOrigin != c.isOrigin || isRelease != c.isRelease {
			t.Errorf("%+v: got %v and %v", c, isOrigin, isRelease)
		}
	}
}
