package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/testkit/memnet"
)

// fault stands between a bucket and its server.
type fault func(w http.ResponseWriter, r *http.Request, server http.Handler)

var content = bytes.Repeat([]byte("0123456"), 1000)

// withFault runs a test with a fake clock, and a bucket that has the file x with content.
func withFault(t *testing.T, f fault, test func(t *testing.T, b *bucket)) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		l, err := network.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		s3 := &fakeS3{t: t, bucket: "backups", objects: map[string][]byte{"x": content, "folder/": {}}, uploads: map[string]map[int][]byte{}}
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { f(w, r, s3) })}
		go func() { _ = server.Serve(l) }()
		defer time.Sleep(forEver)
		defer server.Close()
		b, err := openBucket(appWith(t, map[string]string{
			"AWS_ENDPOINT_URL": "http://" + l.Addr().String(), "AWS_REGION": "here", "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret",
		}), "s3://backups", false)
		if err != nil {
			t.Fatal(err)
		}
		b.transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) { return network.Dial(ctx, address) }
		test(t, b)
	})
}

const forEver = 24 * time.Hour

// cutOff ends the first n responses to GET after some bytes and a pause.
func cutOff(n int32, after int, pause time.Duration) fault {
	var cut atomic.Int32
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if r.Method != http.MethodGet || cut.Add(1) > n {
			server.ServeHTTP(w, r)
			return
		}
		whole := httptest.NewRecorder()
		server.ServeHTTP(whole, r)
		maps.Copy(w.Header(), whole.Header())
		w.WriteHeader(whole.Code)
		_, _ = w.Write(whole.Body.Bytes()[:after])
		_ = http.NewResponseController(w).Flush()
		time.Sleep(pause)
		panic(http.ErrAbortHandler)
	}
}

func get(t *testing.T, b *bucket) error {
	r, err := b.Open(t.Context(), "x")
	if err != nil {
		return err
	}
	defer r.Close()
	got, err := io.ReadAll(r)
	if err == nil && !bytes.Equal(got, content) {
		t.Errorf("%d wrong bytes came", len(got))
	}
	return err
}

func list(t *testing.T, b *bucket) error {
	files, err := b.List(t.Context(), "")
	if err == nil && len(files) != 1 {
		t.Errorf("the list has %v", files)
	}
	return err
}

func put(t *testing.T, b *bucket) error { return b.Write(t.Context(), "y", write(content)) }

func TestBucketUnderFaults(t *testing.T) {
	silent := func(http.ResponseWriter, *http.Request, http.Handler) { time.Sleep(forEver) }
	var requests atomic.Int32
	once := cutOff(1, 100, 0)
	for name, c := range map[string]struct {
		fault fault
		call  func(*testing.T, *bucket) error
		want  error
	}{
		"a download drops again and again": {cutOff(20, 100, 0), get, nil},
		"a download stalls":                {cutOff(1, 100, forEver), get, nil},
		"a download never moves":           {cutOff(1000, 0, forEver), get, errSilent},
		"the server ignores ranges": {func(w http.ResponseWriter, r *http.Request, server http.Handler) {
			r.Header.Del("Range")
			once(w, r, server)
		}, get, nil},
		"a list stalls":        {cutOff(1, 50, forEver), list, nil},
		"a list always stalls": {cutOff(1000, 50, forEver), list, errSilent},
		"no response to list":  {silent, list, errSilent},
		"no response to get":   {silent, get, errSilent},
		"no response to put":   {silent, put, errSilent},
		"the server is busy": {func(w http.ResponseWriter, r *http.Request, server http.Handler) {
			if r.Method == http.MethodPut && requests.Add(1) <= 25 {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			server.ServeHTTP(w, r)
		}, put, nil},
		"the server demands checksums": {func(w http.ResponseWriter, r *http.Request, server http.Handler) {
			if r.Method == http.MethodPut && r.Header.Get("Content-MD5") == "" {
				w.WriteHeader(http.StatusBadRequest)
				return
			}
			server.ServeHTTP(w, r)
		}, put, nil},
	} {
		t.Run(name, func(t *testing.T) {
			withFault(t, c.fault, func(t *testing.T, b *bucket) {
				began := time.Now()
				if err := c.call(t, b); !errors.Is(err, c.want) || time.Since(began) > 5*time.Minute {
					t.Errorf("after %s: %v, want %v", time.Since(began), err, c.want)
				}
			})
		})
	}
}

func TestRemovingAnAbsentFile(t *testing.T) {
	for name, c := range map[string]struct {
		status int
		code   string
		fails  bool
	}{
		"no content":       {http.StatusNoContent, "", false},
		"no such key":      {http.StatusNotFound, "NoSuchKey", false},
		"another code":     {http.StatusNotFound, "NotFound", false},
		"no code":          {http.StatusNotFound, "", false},
		"an absent bucket": {http.StatusNotFound, "NoSuchBucket", true},
		"a refusal":        {http.StatusForbidden, "AccessDenied", true},
	} {
		t.Run(name, func(t *testing.T) {
			answer := func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
				if c.code == "" {
					w.WriteHeader(c.status)
					return
				}
				new(fakeS3).fail(w, c.status, c.code)
			}
			withFault(t, answer, func(t *testing.T, b *bucket) {
				if err := b.Remove(t.Context(), "absent"); (err != nil) != c.fails {
					t.Errorf("got %v", err)
				}
			})
		})
	}
}
