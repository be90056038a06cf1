package bench

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/wire/tlsfiles"
)

// endpoints are servers that take calls in turn, without retries and regardless of who leads. Spex and
// etcd are called through the same code, so that neither has the cheaper client.
type endpoints struct {
	addrs []string
	// tls is nil for plain text.
	tls *tls.Config
	// authorization is the value of that header, or "" for none.
	authorization string
	// timeout limits each call.
	timeout time.Duration
	calls   atomic.Uint64
}

// next returns the index of the server whose turn it is.
func (e *endpoints) next() int { return int(e.calls.Add(1) % uint64(len(e.addrs))) }

// useTLS reads the files with which to connect.
func (e *endpoints) useTLS(f client.TLSFiles) error {
	files, err := tlsfiles.Open(tlsfiles.Names{CA: f.CA, Cert: f.Cert, Key: f.Key}, tlsfiles.Options{})
	if err != nil {
		return err
	}
	set := files.Current()
	e.tls = &tls.Config{RootCAs: set.Pool, ServerName: f.ServerName}
	if set.Certificate != nil {
		e.tls.Certificates = []tls.Certificate{*set.Certificate}
	}
	return nil
}

// grpcCaller makes unary calls, with one connection to each server.
type grpcCaller struct {
	*endpoints
	conns []*grpc.ClientConn
}

// dialGRPC does not wait for the network. The caller closes the result.
func (e *endpoints) dialGRPC(opts ...grpc.CallOption) (*grpcCaller, error) {
	creds := insecure.NewCredentials()
	if e.tls != nil {
		creds = tlsfiles.Explained(e.tls)
	}
	c := &grpcCaller{endpoints: e}
	for _, addr := range e.addrs {
		conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithNoProxy(), grpc.WithTransportCredentials(creds), grpc.WithDefaultCallOptions(opts...))
		if err != nil {
			return nil, errors.Join(err, c.close())
		}
		c.conns = append(c.conns, conn)
	}
	return c, nil
}

func (c *grpcCaller) call(ctx context.Context, method string, request, response any) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	if c.authorization != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", c.authorization)
	}
	i := c.next()
	if err := c.conns[i].Invoke(ctx, method, request, response); err != nil {
		return fmt.Errorf("%s%s: %w", c.addrs[i], method, err)
	}
	return nil
}

func (c *grpcCaller) close() error {
	var errs []error
	for _, conn := range c.conns {
		errs = append(errs, conn.Close())
	}
	return errors.Join(errs...)
}

// httpCaller posts JSON over HTTP/1.1, and keeps its connections open.
type httpCaller struct {
	*endpoints
	transport *http.Transport
	scheme    string
	header    http.Header
	// buffers has the *bytes.Buffer for responses.
	buffers sync.Pool
}

// dialHTTP does not wait for the network. The caller closes the result.
func (e *endpoints) dialHTTP() *httpCaller {
	c := &httpCaller{
		endpoints: e, scheme: "http://", header: http.Header{"Content-Type": {"application/json"}},
		transport: &http.Transport{TLSClientConfig: e.tls, MaxIdleConnsPerHost: maxInFlight, DisableCompression: true},
		buffers:   sync.Pool{New: func() any { return new(bytes.Buffer) }},
	}
	if e.tls != nil {
		c.scheme = "https://"
	}
	if e.authorization != "" {
		c.header.Set("Authorization", e.authorization)
	}
	return c
}

// post sends a request. Unless read is nil, it gets the body of a successful response, and must not keep it.
func (c *httpCaller) post(ctx context.Context, path string, body []byte, read func([]byte) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	url := c.scheme + c.addrs[c.next()] + path
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = c.header
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("%s: %w", url, err)
	}
	defer resp.Body.Close()
	buf := c.buffers.Get().(*bytes.Buffer)
	defer c.buffers.Put(buf)
	buf.Reset()
	switch _, err := buf.ReadFrom(resp.Body); {
	case err != nil:
		return fmt.Errorf("%s: %w", url, err)
	case resp.StatusCode/100 != 2:
		return fmt.Errorf("%s: %s: %.500s", url, resp.Status, bytes.TrimSpace(buf.Bytes()))
	case read == nil:
		return nil
	}
	return read(buf.Bytes())
}

func (c *httpCaller) close() { c.transport.CloseIdleConnections() }

// jsonList encodes an object with one field, a list with an element for each id.
func jsonList(field string, steps []step, appendElement func(body []byte, s step) []byte) []byte {
	body := fmt.Appendf(make([]byte, 0, 512*len(steps)), `{"%s":[`, field)
	for i, s := range steps {
		if i > 0 {
			body = append(body, ',')
		}
		body = appendElement(body, s)
	}
	return append(body, "]}"...)
}
