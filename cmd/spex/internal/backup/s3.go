package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

const (
	// s3PartBytes is the size of the parts in which a file of unknown size is sent, and s3Parts how many a file may have.
	s3PartBytes  = 32 << 20
	s3Parts      = 10_000
	s3Scheme     = "s3://"
	amazonServer = "https://s3.amazonaws.com"
	// s3Attempts is how often minio-go sends a request that fails for a passing reason, about half a second apart. With
	// more attempts its backoff would overflow.
	s3Attempts = 35
)

// bucket is a backup.Store in a bucket of S3, or of a server that speaks like it.
type bucket struct {
	client    *minio.Client
	transport *http.Transport
	name      string
	// prefix is empty or ends with a slash.
	prefix string
	// maxBytes is the size of the largest file.
	maxBytes int64
}

// openBucket opens s3://BUCKET/PREFIX. iam says that the machine's own service for credentials may be asked.
func openBucket(a *cli.App, target string, iam bool) (*bucket, error) {
	name, prefix, _ := strings.Cut(strings.TrimPrefix(target, s3Scheme), "/")
	if name == "" {
		return nil, cli.Usagef("%s names no bucket: write s3://BUCKET/PREFIX", target)
	}
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	server := amazonServer
	for _, key := range []string{"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"} { // the last one wins
		if v := a.Env(key); v != "" {
			server = v
		}
	}
	u, err := url.Parse(server)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || strings.Trim(u.Path, "/") != "" {
		return nil, cli.Usagef("AWS_ENDPOINT_URL %q is no address of a server: write https://HOST or https://HOST:PORT", server)
	}
	region := a.Env("AWS_REGION")
	if region == "" {
		region = a.Env("AWS_DEFAULT_REGION")
	}
	creds, err := findCredentials(a, target, iam)
	if err != nil {
		return nil, err
	}
	transport, err := minio.DefaultTransport(u.Scheme == "https")
	if err != nil {
		return nil, err
	}
	transport.ResponseHeaderTimeout = 0 // the watchdog must see every silence, to count it
	c, err := minio.New(u.Host, &minio.Options{Creds: creds, Secure: u.Scheme == "https", Region: region, MaxRetries: s3Attempts, Transport: watchdog{transport}})
	if err != nil {
		return nil, err
	}
	return &bucket{client: c, transport: transport, name: name, prefix: prefix, maxBytes: s3Parts * s3PartBytes}, nil
}

// Write sends a file in parts, each with its checksum. The server shows it once it has all parts.
func (b *bucket) Write(ctx context.Context, name string, fill func(io.Writer) error) error {
	ctx, end := beginOperation(ctx)
	defer end()
	r, w := io.Pipe()
	filled := make(chan error, 1)
	go func() {
		err := fill(&bounded{w, b.maxBytes})
		_ = w.CloseWithError(err)
		filled <- err
	}()
	_, err := b.client.PutObject(ctx, b.name, b.prefix+name, r, -1, minio.PutObjectOptions{
		PartSize: s3PartBytes, ContentType: "application/octet-stream",
		// MD5 is the checksum that all servers know, and Object Lock requires it.
		// To Google's, minio-go sends a file as one stream, which can have none.
		SendContentMd5: !s3utils.IsGoogleEndpoint(*b.client.EndpointURL()),
	})
	_ = r.Close()
	// If the server failed first, the closed pipe has ended the writing.
	if cause := <-filled; cause != nil && (err == nil || !errors.Is(cause, io.ErrClosedPipe)) {
		return cause
	}
	return b.explain(ctx, name, err)
}

var errTooLarge = fmt.Errorf("a file in a bucket has at most %d GiB: split the shard with `spex cluster shards`, or back up into a directory", int64(s3Parts)*s3PartBytes>>30)

// bounded fails before minio-go runs out of parts: it would complete the file without the rest.
type bounded struct {
	io.Writer
	room int64
}

func (b *bounded) Write(p []byte) (int, error) {
	if b.room -= int64(len(p)); b.room < 0 {
		return 0, errTooLarge
	}
	return b.Writer.Write(p)
}

// Open opens a file. A server that drops the connection, or falls silent, is asked for the rest.
func (b *bucket) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	ctx, end := beginOperation(ctx)
	d := &download{bucket: b, ctx: ctx, end: end, name: name}
	if err := d.request(); err != nil {
		end()
		return nil, err
	}
	return d, nil
}

// List lists the files below a folder.
func (b *bucket) List(ctx context.Context, folder string) (map[string]int64, error) {
	ctx, end := beginOperation(ctx)
	defer end()
	if folder != "" {
		folder += "/"
	}
	for attempt := 1; ; attempt++ {
		files, err := b.list(ctx, folder)
		if !errors.Is(err, errBrokeOff) || attempt == s3Breaks {
			return files, b.explain(ctx, folder, err)
		}
	}
}

func (b *bucket) list(ctx context.Context, folder string) (map[string]int64, error) {
	files := map[string]int64{}
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + folder, Recursive: true}) {
		if o.Err != nil {
			return nil, o.Err
		}
		if !strings.HasSuffix(o.Key, "/") { // tools mark folders with such objects
			files[strings.TrimPrefix(o.Key, b.prefix)] = o.Size
		}
	}
	return files, ctx.Err()
}

// Remove removes a file. For an absent one, some servers answer 204, and others 404.
func (b *bucket) Remove(ctx context.Context, name string) error {
	ctx, end := beginOperation(ctx)
	defer end()
	err := b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
	if answer := minio.ToErrorResponse(err); answer.StatusCode == http.StatusNotFound && answer.Code != "NoSuchBucket" {
		return nil
	}
	return b.explain(ctx, name, err)
}

// String returns the address of a file.
func (b *bucket) String(name string) string {
	return strings.TrimSuffix(s3Scheme+b.name+"/"+b.prefix+name, "/")
}

func (b *bucket) explain(ctx context.Context, name string, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	switch code := minio.ToErrorResponse(err).Code; code {
	case "NoSuchKey":
		return fmt.Errorf("%s: %w", b.String(name), fs.ErrNotExist)
	case "NoSuchBucket":
		return fmt.Errorf("there is no bucket %s: create it first", b.name)
	case "BadDigest":
		return fmt.Errorf("%s has changed on its way, and does not match its MD5: try again, and check the network and any proxy: %w", b.String(name), err)
	case "AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch":
		return fmt.Errorf("%s: the server refuses the credentials (%s): %w", b.String(name), code, err)
	}
	return fmt.Errorf("%s: %w", b.String(name), err)
}
