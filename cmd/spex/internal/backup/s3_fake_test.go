package backup

import (
	"bufio"
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// fakeS3 answers as the reference of Amazon S3 documents it, as far as backups need it: objects, uploads in parts, and lists.
type fakeS3 struct {
	t      *testing.T
	bucket string

	mu      sync.Mutex // guards the fields below
	objects map[string][]byte
	uploads map[string]map[int][]byte
}

func startFakeS3(t *testing.T, bucket string) (*fakeS3, string) {
	f := &fakeS3{t: t, bucket: bucket, objects: map[string][]byte{}, uploads: map[string]map[int][]byte{}}
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	return f, server.URL
}

type s3Error struct {
	XMLName xml.Name `xml:"Error"`
	Code    string
	Message string
}

func (f *fakeS3) fail(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	_ = xml.NewEncoder(w).Encode(s3Error{Code: code, Message: code})
}

func (f *fakeS3) answer(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/xml")
	if err := xml.NewEncoder(w).Encode(v); err != nil {
		f.t.Error(err)
	}
}

// ServeHTTP answers one request.
func (f *fakeS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !strings.Contains(r.Header.Get("Authorization"), "Credential=key/") {
		f.fail(w, http.StatusForbidden, "InvalidAccessKeyId")
		return
	}
	bucket, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	q := r.URL.Query()
	switch {
	case bucket != f.bucket:
		f.fail(w, http.StatusNotFound, "NoSuchBucket")
	case key == "" && q.Has("location"):
		f.answer(w, struct {
			XMLName xml.Name `xml:"LocationConstraint"`
		}{})
	case key == "":
		f.list(w, q.Get("prefix"))
	case r.Method == http.MethodPost && q.Has("uploads"):
		id := strconv.Itoa(len(f.uploads) + 1)
		f.uploads[id] = map[int][]byte{}
		f.answer(w, struct {
			XMLName     xml.Name `xml:"InitiateMultipartUploadResult"`
			Bucket, Key string
			UploadID    string `xml:"UploadId"`
		}{Bucket: bucket, Key: key, UploadID: id})
	case r.Method == http.MethodPut && q.Has("uploadId"):
		n, _ := strconv.Atoi(q.Get("partNumber"))
		f.uploads[q.Get("uploadId")][n] = f.body(r)
		w.Header().Set("ETag", fmt.Sprintf("%q", fmt.Sprint("part", n)))
	case r.Method == http.MethodPost && q.Has("uploadId"):
		f.complete(w, r, bucket, key, q.Get("uploadId"))
	case r.Method == http.MethodDelete && q.Has("uploadId"):
		delete(f.uploads, q.Get("uploadId"))
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodPut:
		f.objects[key] = f.body(r)
		w.Header().Set("ETag", `"whole"`)
	case r.Method == http.MethodDelete:
		delete(f.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case f.objects[key] == nil:
		f.fail(w, http.StatusNotFound, "NoSuchKey")
	default:
		w.Header().Set("ETag", `"whole"`)
		http.ServeContent(w, r, "", modified, bytes.NewReader(f.objects[key]))
	}
}

func (f *fakeS3) complete(w http.ResponseWriter, r *http.Request, bucket, key, id string) {
	var asked struct {
		Part []struct{ PartNumber int }
	}
	if err := xml.Unmarshal(f.body(r), &asked); err != nil || len(asked.Part) == 0 {
		f.fail(w, http.StatusBadRequest, "MalformedXML")
		return
	}
	var whole []byte
	for _, p := range asked.Part {
		whole = append(whole, f.uploads[id][p.PartNumber]...)
	}
	f.objects[key] = whole
	delete(f.uploads, id)
	f.answer(w, struct {
		XMLName           xml.Name `xml:"CompleteMultipartUploadResult"`
		Bucket, Key, ETag string
	}{Bucket: bucket, Key: key, ETag: `"whole"`})
}

func (f *fakeS3) list(w http.ResponseWriter, prefix string) {
	type object struct {
		Key          string
		Size         int
		ETag         string
		LastModified string
	}
	list := struct {
		XMLName     xml.Name `xml:"ListBucketResult"`
		Name        string
		Prefix      string
		KeyCount    int
		IsTruncated bool
		Contents    []object
	}{Name: f.bucket, Prefix: prefix}
	for key, data := range f.objects {
		if strings.HasPrefix(key, prefix) {
			list.Contents = append(list.Contents, object{key, len(data), `"whole"`, "2026-01-01T00:00:00.000Z"})
		}
	}
	slices.SortFunc(list.Contents, func(a, b object) int { return strings.Compare(a.Key, b.Key) })
	list.KeyCount = len(list.Contents)
	f.answer(w, list)
}

// body reads the body of a request, which may have a signature before each of its chunks.
func (f *fakeS3) body(r *http.Request) []byte {
	if !strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING-") {
		data, err := io.ReadAll(r.Body)
		if err != nil {
			f.t.Errorf("%s %s: %v", r.Method, r.URL, err)
		}
		return data
	}
	in, data := bufio.NewReader(r.Body), []byte{}
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			f.t.Errorf("%s %s: %v", r.Method, r.URL, err)
			return nil
		}
		size, _, _ := strings.Cut(strings.TrimSpace(line), ";")
		n, err := strconv.ParseInt(size, 16, 64)
		if err != nil || n == 0 {
			return data
		}
		chunk := make([]byte, n+2)
		if _, err := io.ReadFull(in, chunk); err != nil {
			f.t.Errorf("%s %s: %v", r.Method, r.URL, err)
		}
		data = append(data, chunk[:n]...)
	}
}
