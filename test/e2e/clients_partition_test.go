//go:build e2e

package e2e

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// leaderless decides whether a node finds no leader for a request. It is called concurrently.
type leaderless func(node int, r *http.Request, body []byte) bool

// startFronts makes one server look like three nodes, for gRPC and HTTP. It returns the values of SPEX_ADDR and SPEX_URL.
func startFronts(t *testing.T, grpcAddr, httpAddr string, fails leaderless) (addrs, urls string) {
	h2 := &http.Transport{Protocols: new(http.Protocols)}
	h2.Protocols.SetUnencryptedHTTP2(true)
	to := func(addr string, transport *http.Transport) http.Handler {
		return &httputil.ReverseProxy{Transport: transport, Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = addr
		}}
	}
	byProtocol := map[int]http.Handler{1: to(httpAddr, &http.Transport{}), 2: to(grpcAddr, h2)}
	var list []string
	for node := range 3 {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/Calls") { // its routes would lead the Go client around the fronts
				w.WriteHeader(http.StatusNotFound)
				return
			}
			body, _ := io.ReadAll(r.Body) // the server refuses half a body
			r.Body = io.NopCloser(bytes.NewReader(body))
			needsShard := r.ProtoMajor == 1 || strings.Contains(r.URL.Path, "InstanceService")
			if needsShard && fails(node, r, body) {
				answerNoLeader(w, r, body)
				return
			}
			byProtocol[r.ProtoMajor].ServeHTTP(w, r)
		}))
		server.Config.Protocols = new(http.Protocols)
		server.Config.Protocols.SetHTTP1(true)
		server.Config.Protocols.SetUnencryptedHTTP2(true)
		server.Start()
		t.Cleanup(server.Close)
		list = append(list, server.Listener.Addr().String())
	}
	return strings.Join(list, ","), "http://" + strings.Join(list, ",http://")
}

// answerNoLeader responds as a node that reaches no leader: to a batch and a list with status 200.
func answerNoLeader(w http.ResponseWriter, r *http.Request, body []byte) {
	const detail = `{"reason":"REASON_NO_LEADER","message":"no leader"}`
	switch {
	case r.ProtoMajor == 2:
		failure, _ := grpcstatus.New(codes.Unavailable, "no leader").WithDetails(&typesv1.ErrorDetail{Reason: typesv1.Reason_REASON_NO_LEADER})
		encoded, _ := proto.Marshal(failure.Proto())
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", fmt.Sprint(int(codes.Unavailable)))
		w.Header().Set("Grpc-Status-Details-Bin", base64.RawStdEncoding.EncodeToString(encoded))
	case strings.HasSuffix(r.URL.Path, ":batch"):
		var batch struct{ Transitions []any }
		_ = json.Unmarshal(body, &batch)
		results := slices.Repeat([]string{`{"error":` + detail + `}`}, len(batch.Transitions))
		fmt.Fprintf(w, `{"results":[%s]}`, strings.Join(results, ","))
	case r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, "/instances"):
		fmt.Fprintf(w, `{"instances":[],"next_page_token":"","failures":[{"shard":1,"error":%s}]}`, detail)
	default:
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintf(w, `{"message":"no leader","details":[%s]}`, detail)
	}
}

// firstTwoCutOff fails the first two nodes that a client tries, wherever it begins. Reads over HTTP have their own two.
func firstTwoCutOff() leaderless {
	var mu sync.Mutex // guards byMethod
	byMethod := map[string][]int{}
	return func(node int, r *http.Request, _ []byte) bool {
		mu.Lock()
		defer mu.Unlock()
		if cut := byMethod[r.Method]; len(cut) < 2 && !slices.Contains(cut, node) {
			byMethod[r.Method] = append(cut, node)
		}
		return slices.Contains(byMethod[r.Method], node)
	}
}

func (s *clientScene) startBehindFronts(fails leaderless) *clientDriver {
	addrs, urls := startFronts(s.t, s.grpcAddr, s.httpAddr, fails)
	return s.start("", "SPEX_ADDR="+addrs, "SPEX_URL="+urls)
}

func (s *clientScene) cutOff() {
	actions := []string{"pay", "pack", "ship"}
	d := s.startBehindFronts(firstTwoCutOff())
	d.do("begin", "a", "sale")
	for _, action := range actions {
		d.do("step", "a", action)
	}
	d.flush()
	if answer := d.do("verify", "a", ""); answer != "ok" {
		s.t.Error(answer)
	}
	s.wantSteps("a", actions...)
	s.wantInnocent(0)
}

// deadShard fails every request that has a certain instance. So another instance gets through only if its steps do not wait in
// the same requests.
func (s *clientScene) deadShard() {
	var revived atomic.Bool
	var attempts atomic.Int64
	begun := time.Now()
	d := s.startBehindFronts(func(_ int, _ *http.Request, body []byte) bool {
		if revived.Load() || !bytes.Contains(body, []byte("stranded")) {
			return false
		}
		attempts.Add(1)
		return true
	})
	d.do("begin", "stranded", "sale")
	d.do("step", "stranded", "pay")
	for ; attempts.Load() < 2; wait(10 * time.Millisecond) {
		if time.Since(begun) > time.Minute {
			s.t.Fatal("the client does not repeat the step")
		}
	}
	_, err := s.direct.Init(s.t.Context(), "sale", "a")
	s.must(err)
	s.wantIn(d.do("check", "a", "pay"), "ok")
	d.do("step", "stranded", "ship")
	if n, took := attempts.Load(), time.Since(begun); float64(n) > 10+2*took.Seconds() {
		s.t.Errorf("the client spins: %d attempts in %v", n, took)
	}
	revived.Store(true)
	d.flush()
	s.wantSteps("stranded", "pay", "ship")
	s.wantInnocent(0)
}
