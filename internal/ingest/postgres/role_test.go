package postgres

import "testing"

func TestAPrintedConnectionStringHasNoSecret(t *testing.T) {
	for given, want := range map[string]string{
		"postgres://app:sesame@127.0.0.1:6000,[::1]:6001/shop?sslmode=require&sslpassword=sesame": "postgres://new@127.0.0.1:6000,[::1]:6001/my%20shop?sslmode=require",
		"host=127.0.0.1 port=6000 user=app password=sesame sslmode=disable":                       "postgres://new@127.0.0.1:6000/my%20shop?sslmode=disable",
		"host=/run/db port=6000 user=app password=sesame":                                         "postgres://new@/my%20shop?host=%2Frun%2Fdb&port=6000",
	} {
		s, err := newReader(Config{Tables: []string{"t"}}, "m", func(string) string { return given })
		if err != nil {
			t.Fatal(err)
		}
		if got := s.urlFor("new", "my shop"); got != want {
			t.Errorf("%s gives %s, want %s", given, got, want)
		}
	}
}
