package backup

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/minio/minio-go/v7"
)

// download reads a file of a bucket, with as many requests as it takes. A minio.Object keeps its first error. The
// checksums of the manifest find a file that changes in between.
type download struct {
	bucket *bucket
	ctx    context.Context
	end    func()
	name   string

	body   io.ReadCloser
	offset int64
	// breaks counts the responses that broke off since the last byte came.
	breaks int
	err    error
}

// request asks for the rest of the file.
func (d *download) request() error {
	var opts minio.GetObjectOptions
	if d.offset > 0 {
		opts.Set("Range", fmt.Sprintf("bytes=%d-", d.offset))
	}
	body, _, header, err := minio.Core{Client: d.bucket.client}.GetObject(d.ctx, d.bucket.name, d.bucket.prefix+d.name, opts)
	if err == nil {
		d.body = body
		if header.Get("Content-Range") == "" { // a server may ignore the range
			_, err = io.CopyN(io.Discard, body, d.offset)
		}
	}
	return d.bucket.explain(d.ctx, d.name, err)
}

func (d *download) Read(p []byte) (n int, err error) {
	for d.err == nil && n == 0 {
		if n, err = d.body.Read(p); n > 0 {
			d.offset, d.breaks = d.offset+int64(n), 0
		}
		if !errors.Is(err, errBrokeOff) {
			return n, err
		}
		_ = d.body.Close()
		if d.breaks++; d.breaks > s3Breaks {
			d.err = d.bucket.explain(d.ctx, d.name, err)
		} else {
			d.err = d.request()
		}
	}
	return n, d.err
}

func (d *download) Close() error {
	defer d.end()
	return d.body.Close()
}
