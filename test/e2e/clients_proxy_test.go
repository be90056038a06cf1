//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// faultyProxy passes gRPC and HTTP on to a node. It drops, delays and repeats the requests with steps, and drops their responses.
type faultyProxy struct {
	addr string
	// down makes every request fail.
	down atomic.Bool
	// maxBody, if it is set, is the size above which a request with steps gets status 413.
	maxBody   atomic.Int64
	requests  atomic.Int64
	grpc, web *http.Transport
}

func startFaultyProxy(t *testing.T, grpcAddr, httpAddr string) *faultyProxy {
	p := &faultyProxy{grpc: &http.Transport{Protocols: new(http.Protocols)}, web: &http.Transport{}}
	p.grpc.Protocols.SetUnencryptedHTTP2(true)
	server := httptest.NewUnstartedServer(&httputil.ReverseProxy{
		Transport: p,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = httpAddr
			if r.In.ProtoMajor == 2 {
				r.Out.URL.Host = grpcAddr
			}
		},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, _ error) {
			if r.ProtoMajor == 1 && !p.down.Load() {
				panic(http.ErrAbortHandler)
			}
			w.WriteHeader(http.StatusBadGateway)
		},
	})
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	p.addr = server.Listener.Addr().String()
	return p
}

func (p *faultyProxy) RoundTrip(r *http.Request) (*http.Response, error) {
	next := p.web
	if r.ProtoMajor == 2 {
		next = p.grpc
	}
	path := strings.ToLower(r.URL.Path)
	switch {
	case p.down.Load():
		return nil, io.ErrUnexpectedEOF
	case strings.HasSuffix(path, "/calls"): // its routes would lead the Go client around the proxy
		return &http.Response{StatusCode: http.StatusNotFound, Header: http.Header{}, Body: http.NoBody}, nil
	case !strings.Contains(path, "/transition") && !strings.Contains(path, "/initinstance"):
		return next.RoundTrip(r)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	if limit := p.maxBody.Load(); limit > 0 && int64(len(body)) > limit {
		return &http.Response{StatusCode: http.StatusRequestEntityTooLarge, Header: http.Header{}, Body: http.NoBody}, nil
	}
	send := func() (*http.Response, error) {
		again := r.Clone(context.WithoutCancel(r.Context())) // it arrives even if its sender was killed
		again.Body = io.NopCloser(bytes.NewReader(body))
		return next.RoundTrip(again)
	}
	sendUnanswered := func() {
		if resp, err := send(); err == nil {
			_ = resp.Body.Close()
		}
	}
	switch p.requests.Add(1) % 5 {
	case 1:
		sendUnanswered()
		return nil, io.ErrUnexpectedEOF
	case 2:
		sendUnanswered()
	case 3:
		return nil, io.ErrUnexpectedEOF
	case 4:
		wait(100 * time.Millisecond)
	}
	return send()
}
