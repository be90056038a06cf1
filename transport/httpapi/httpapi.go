package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/wire/capacity"
	gateway "github.com/spexio/spex/proto/gateway/spex/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Limits and their defaults. Sizes are bytes of a request's body.
const (
	// DefaultMaxBody bounds the body of a call. It exceeds the limit of gRPC, since JSON needs more
	// room.
	DefaultMaxBody = 8 << 20
	// DefaultMaxUpload bounds the body of a specification or model.
	DefaultMaxUpload = 32 << 20
	// MaxLine bounds one line of a stream of steps.
	MaxLine = 512 << 10
	// MaxHeader bounds the headers of a request.
	MaxHeader = 64 << 10
	// DefaultMaxRequests bounds the requests under way, including watches and other streams. It is
	// below the number of calls that gRPC accepts on one connection: a call over that number would
	// wait without a deadline.
	DefaultMaxRequests = 2048

	// DefaultBodyTimeout is the time from the headers to the end of the body.
	DefaultBodyTimeout = 60 * time.Second
	// DefaultWriteTimeout is how long a peer that does not read may block one write of an answer.
	DefaultWriteTimeout = 30 * time.Second
	headerTimeout       = 5 * time.Second
	// idleTimeout is longer than the 600 s for which load balancers keep an idle connection. Otherwise they
	// could send a request on a connection that this side has just closed.
	idleTimeout   = 620 * time.Second
	healthTimeout = time.Second
)

// stateTrailer is transport.StateTrailer, in which a health check explains its answer.
const stateTrailer = "spex-state"

// Pages answers the requests that are not for the API.
type Pages interface {
	http.Handler
	// Owns reports whether a path belongs to the pages.
	Owns(path string) bool
}

// Conn is a connection to the gRPC server of the same process. transport.DirectConn implements it.
type Conn interface {
	grpc.ClientConnInterface
	// Admit returns why the server refuses the caller whose metadata are in ctx, or nil. It needs no request.
	Admit(ctx context.Context, method string) error
	// CountUnreadable has the server count steps that could not be decoded.
	CountUnreadable(ctx context.Context, steps []*spexv1.TransitionRequest)
}

// Config configures New. Conn is required.
type Config struct {
	// Conn is a connection to the gRPC server that serves the calls.
	Conn Conn
	// Complete converts an error into a gRPC status with an ErrorDetail. Default: the error is not
	// changed.
	Complete func(error) error
	// Logger receives panics, and the messages of net/http. Default: nothing is logged.
	Logger *slog.Logger
	// Pages are for people with a browser; nil means none.
	Pages Pages
	// Hosts are names, in lower case, by which requests may reach a loopback address, besides localhost.
	Hosts []string
	// MaxBody, MaxUpload, MaxRequests, BodyTimeout and WriteTimeout replace the defaults.
	MaxBody, MaxUpload, MaxRequests int64
	BodyTimeout, WriteTimeout       time.Duration
	// Budget, if set, bounds the bytes of the bodies and lines under way.
	Budget *capacity.Budget
	// Serving returns why the node should get no requests, and "" when it should. If it is nil, there is no /servingz.
	Serving func() string
	// Crowded, if set, reports whether there are so many connections that none may stay idle.
	Crowded func() bool
}

// API is the HTTP side of one node. Create one with New. It is safe for concurrent use.
type API struct {
	cfg    Config
	mux    *runtime.ServeMux
	health healthpb.HealthClient

	instances spexv1.InstanceServiceClient
	specs     spexv1.SpecificationServiceClient
	models    spexv1.ModelServiceClient

	// places has a value for each request under way, except probes.
	places chan struct{}
	// leaving is set by Server.Leave.
	leaving atomic.Bool
	// handlers counts the requests under way, for Server.Wait: net/http does not wait for handlers
	// whose connection it has cut off.
	handlers sync.WaitGroup
}

// strictOnce sets the parser of queries before the first request of the first API. The gateway has
// one parser for the whole process.
var strictOnce sync.Once

// New returns the API over cfg.Conn. Serve it with Start, or as a Handler.
func New(cfg Config) (*API, error) {
	if cfg.Conn == nil {
		return nil, errors.New("httpapi: Config.Conn is missing")
	}
	if cfg.Complete == nil {
		cfg.Complete = func(err error) error { return err }
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	setDefault(&cfg.MaxBody, DefaultMaxBody)
	setDefault(&cfg.MaxUpload, DefaultMaxUpload)
	setDefault(&cfg.MaxRequests, DefaultMaxRequests)
	setDefault(&cfg.BodyTimeout, DefaultBodyTimeout)
	setDefault(&cfg.WriteTimeout, DefaultWriteTimeout)
	a := &API{
		cfg:       cfg,
		health:    healthpb.NewHealthClient(cfg.Conn),
		instances: spexv1.NewInstanceServiceClient(cfg.Conn),
		specs:     spexv1.NewSpecificationServiceClient(cfg.Conn),
		models:    spexv1.NewModelServiceClient(cfg.Conn),
		places:    make(chan struct{}, cfg.MaxRequests),
	}
	strictOnce.Do(func() { runtime.SetQueryParameterParser(strictQuery{})(nil) })
	a.mux = runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, jsonLines{}),
		runtime.WithIncomingHeaderMatcher(metadataKey),
		runtime.WithMetadata(callerOf),
		runtime.WithOutgoingHeaderMatcher(noHeader),
		runtime.WithOutgoingTrailerMatcher(noHeader),
		runtime.WithErrorHandler(a.handleError),
		runtime.WithStreamErrorHandler(a.streamStatus),
		runtime.WithRoutingErrorHandler(a.handleRoutingError),
		runtime.WithMiddlewares(a.checkTimeout, a.guardBody, a.checkDryRun, a.unescapeParams),
		runtime.WithDisablePathLengthFallback(),
	)
	if err := a.register(); err != nil {
		return nil, err
	}
	return a, nil
}

func setDefault[T int64 | time.Duration](v *T, def T) {
	if *v <= 0 {
		*v = def
	}
}

// register adds the generated handlers, and then the handlers of this package, which the mux tries
// first.
func (a *API) register() error {
	ctx, conn := context.Background(), a.cfg.Conn
	err := errors.Join(
		gateway.RegisterInstanceServiceHandlerClient(ctx, a.mux, a.instances),
		gateway.RegisterSpecificationServiceHandlerClient(ctx, a.mux, a.specs),
		gateway.RegisterModelServiceHandlerClient(ctx, a.mux, a.models),
		gateway.RegisterClusterServiceHandlerClient(ctx, a.mux, spexv1.NewClusterServiceClient(conn)),
		gateway.RegisterWatchServiceHandlerClient(ctx, a.mux, spexv1.NewWatchServiceClient(conn)),
		gateway.RegisterAccessServiceHandlerClient(ctx, a.mux, spexv1.NewAccessServiceClient(conn)),
		gateway.RegisterFlushServiceHandlerClient(ctx, a.mux, spexv1.NewFlushServiceClient(conn)),
		gateway.RegisterSourceServiceHandlerClient(ctx, a.mux, spexv1.NewSourceServiceClient(conn)),
		gateway.RegisterOutboxServiceHandlerClient(ctx, a.mux, spexv1.NewOutboxServiceClient(conn)),
		gateway.RegisterTriageServiceHandlerClient(ctx, a.mux, spexv1.NewTriageServiceClient(conn)),
		gateway.RegisterDiagnosisServiceHandlerClient(ctx, a.mux, spexv1.NewDiagnosisServiceClient(conn)),
		gateway.RegisterNamespaceServiceHandlerClient(ctx, a.mux, spexv1.NewNamespaceServiceClient(conn)),
		gateway.RegisterCountServiceHandlerClient(ctx, a.mux, spexv1.NewCountServiceClient(conn)),
		gateway.RegisterErasureServiceHandlerClient(ctx, a.mux, spexv1.NewErasureServiceClient(conn)),
		gateway.RegisterShardServiceHandlerClient(ctx, a.mux, spexv1.NewShardServiceClient(conn)),
		gateway.RegisterMigrationServiceHandlerClient(ctx, a.mux, spexv1.NewMigrationServiceClient(conn)),
		gateway.RegisterRolloutServiceHandlerClient(ctx, a.mux, spexv1.NewRolloutServiceClient(conn)),
	)
	for _, r := range []struct {
		method, path string
		handler      callHandler
		call         string
	}{
		{http.MethodPost, batchPath, a.transitionBatch, spexv1.InstanceService_TransitionBatch_FullMethodName},
		{http.MethodPost, streamPath, a.transitionStream, spexv1.InstanceService_TransitionStream_FullMethodName},
		{http.MethodPost, specsPath, a.applySpecification, spexv1.SpecificationService_ApplySpecification_FullMethodName},
		{http.MethodGet, specPath, a.getSpecification, spexv1.SpecificationService_GetSpecification_FullMethodName},
		{http.MethodGet, modelPath, a.getModel, spexv1.ModelService_GetModel_FullMethodName},
		{http.MethodPost, importPath, a.importModel, spexv1.ModelService_ImportModel_FullMethodName},
	} {
		err = errors.Join(err, a.mux.HandlePath(r.method, r.path, a.call(r.call, r.handler)))
	}
	return err
}

const (
	batchPath  = "/v1/transitions:batch"
	streamPath = "/v1/transitions:stream"
	specsPath  = "/v1/namespaces/{namespace}/specifications"
	specPath   = "/v1/namespaces/{namespace}/specifications/{name}"
	modelPath  = "/v1/namespaces/{namespace}/models/{spec}"
	importPath = "/v1/namespaces/{namespace}/models/{spec}/import"
)

// callHandler answers one call. ctx has the gRPC metadata from the headers of the request. If the
// handler returns an error, its caller sends the error to the client. So a handler that has begun
// its answer must return nil.
type callHandler func(ctx context.Context, w http.ResponseWriter, r *http.Request, params map[string]string) error

// call wraps a handler of this package in the same way as the generated ones.
func (a *API) call(method string, h callHandler) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		ctx, err := runtime.AnnotateContext(ctx, a.mux, r, method)
		if err == nil {
			err = h(ctx, w, r, params)
		}
		if err != nil {
			a.writeError(w, r, err)
		}
	}
}

// ServeHTTP answers one request.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.handlers.Add(1)
	defer a.handlers.Done()
	if a.leaving.Load() || a.cfg.Crowded != nil && a.cfg.Crowded() {
		w.Header().Set("Connection", "close") // the next request finds another node
	}
	dw := &deadlineWriter{ResponseWriter: w, timeout: a.cfg.WriteTimeout}
	defer panics.Recover(func(p *panics.Panic) { a.failAfterPanic(dw, r, p) })
	switch r.URL.Path {
	case "/healthz", "/readyz", "/servingz", "/openapi.json", "/openapi3.json":
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			dw.Header().Set("Allow", "GET, HEAD")
			a.handleRoutingError(r.Context(), a.mux, nil, dw, r, http.StatusMethodNotAllowed)
			return
		}
		a.serveOwn(dw, r)
		return
	}
	if err := a.checkHost(r); err != nil {
		a.writeError(dw, r, err)
		return
	}
	// A page of another site must not make a user's browser change anything.
	if err := new(http.CrossOriginProtection).Check(r); err != nil {
		a.writeError(dw, r, statusError(http.StatusForbidden, typesv1.Reason_REASON_INVALID_ARGUMENT,
			"%v: a browser sends no changes for pages of another origin", err))
		return
	}
	select {
	case a.places <- struct{}{}:
		defer func() { <-a.places }()
	default:
		a.writeError(dw, r, statusError(http.StatusTooManyRequests, typesv1.Reason_REASON_QUEUE_FULL,
			"%d requests are under way, which is the limit: try again after a pause, or use another node", a.cfg.MaxRequests))
		return
	}
	r = a.bounded(dw, r)
	if a.cfg.Pages != nil && a.cfg.Pages.Owns(r.URL.Path) {
		a.cfg.Pages.ServeHTTP(dw, r)
		return
	}
	// The mux splits the path, and would treat an escaped slash as a separator. So it gets the
	// escaped path, and unescapeParams decodes the parts.
	u := *r.URL
	u.Path, u.RawPath = r.URL.EscapedPath(), ""
	r.URL = &u
	if isStream(u.Path) {
		dw.Header().Set("X-Accel-Buffering", "no") // nginx would hold the messages back
	}
	if r.Method == http.MethodHead {
		if r = headAsGet(dw, r); r == nil {
			return
		}
	}
	a.mux.ServeHTTP(dw, r)
}

// timeoutForm is the form of a timeout in gRPC.
var timeoutForm = regexp.MustCompile(`^[0-9]{1,18}[HMSmun]$`)

// checkTimeout refuses a request whose Grpc-Timeout is malformed. The error has a correct example.
func (a *API) checkTimeout(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
		if text := r.Header.Get("Grpc-Timeout"); text != "" && !timeoutForm.MatchString(text) {
			a.writeError(w, r, invalid("Grpc-Timeout %q is not a timeout: give a number and a unit (H, M, S, m, u or n), for example 30S, or 500m for milliseconds", text))
			return
		}
		next(w, r, params)
	}
}

// unescapeParams decodes the parameters in the path, once, and passes them to the decoder of the
// body.
func (a *API) unescapeParams(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
		for name, v := range params {
			plain, err := url.PathUnescape(v)
			if err == nil && !utf8.ValidString(plain) {
				err = errors.New("not UTF-8")
			}
			if err != nil {
				a.writeError(w, r, invalid("%s in the path cannot be decoded: %v: write it as percent-encoded UTF-8", name, err))
				return
			}
			params[name] = plain
		}
		if r.Body != nil {
			r.Body = pathBody{r.Body, params, func(data []byte) { a.countUnreadable(r, params, data) }}
		}
		next(w, r, params)
	}
}

// serveOwn answers the requests that are not calls of the API: probes, and the description of the
// calls.
func (a *API) serveOwn(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/openapi.json":
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(openAPI())
	case "/openapi3.json":
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(openAPI3)
	case "/healthz":
		// This answer shows that the process runs. Problems of other nodes are no reason to restart
		// it.
		writeText(w, http.StatusOK, "ok\n")
	case "/servingz":
		if a.cfg.Serving == nil {
			http.NotFound(w, r)
		} else if why := a.cfg.Serving(); why != "" {
			writeText(w, http.StatusServiceUnavailable, "not serving: "+why+"\n")
		} else {
			writeText(w, http.StatusOK, "serving\n")
		}
	case "/readyz":
		ctx, cancel := context.WithTimeout(r.Context(), healthTimeout)
		defer cancel()
		var trailer metadata.MD
		answer, err := a.health.Check(ctx, &healthpb.HealthCheckRequest{}, grpc.Trailer(&trailer))
		why := strings.Join(trailer.Get(stateTrailer), " ")
		switch {
		case err != nil:
			writeText(w, http.StatusServiceUnavailable, fmt.Sprintf("not ready: %v\n", err))
		case answer.GetStatus() != healthpb.HealthCheckResponse_SERVING:
			writeText(w, http.StatusServiceUnavailable, "not ready: "+cmp.Or(why, "the node is starting or stopping")+"\n")
		case why != "":
			// The node still answers: if all nodes said that they are not ready, clients would reach none.
			writeText(w, http.StatusOK, "ready, but "+why+"\n")
		default:
			writeText(w, http.StatusOK, "ready\n")
		}
	}
}

func writeText(w http.ResponseWriter, code int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_, _ = io.WriteString(w, safetext.Lines(text))
}
