package eventlog

import (
	"archive/zip"
	"bufio"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
)

const (
	// maxLayers bounds how often a log may be packed.
	maxLayers = 3
	// maxRatio bounds how many times as large a log may become when it is unpacked. Logs become 5 to 120
	// times as large; what was packed from nothing becomes 1,000 times as large.
	maxRatio = 250
	// freeRatio is how many unpacked bytes are not subject to maxRatio.
	freeRatio = 32 << 20
	// maxSpool bounds an archive that comes through a pipe, and is kept on disk while it is read.
	maxSpool = 1 << 30
)

// packed is a compressed file that is being read. packed checks how much it unpacks to.
type packed struct {
	in       *countingReader
	out      io.Reader
	unpacked int64
}

// countingReader counts the bytes that it reads.
type countingReader struct {
	r io.Reader
	n int64
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}

// errBomb is the error for a file that unpacks to far more than any log.
var errBomb = fmt.Errorf("it unpacks to more than %d times its size, as no log does", maxRatio)

func (p *packed) Read(b []byte) (int, error) {
	n, err := p.out.Read(b)
	p.unpacked += int64(n)
	if p.unpacked > freeRatio && p.unpacked/maxRatio > p.in.n {
		return 0, errBomb
	}
	return n, err
}

// unpack removes the packing of a log: gzip, bzip2, or a ZIP archive with one log. It returns the log
// and its name without the extension of the packing. If the log is a workbook, unpack returns the archive.
func (l *Log) unpack(r io.Reader, name string) (br *bufio.Reader, base string, book *archive, err error) {
	file, _ := r.(*os.File)
	br = bufio.NewReaderSize(l.measure(r, l.budget.size), maxHeader)
	for layer := 0; ; layer++ {
		head, err := br.Peek(64)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, name, nil, l.fail(0, err, "cannot be read", "")
		}
		if err := l.checkKind(head); err != nil {
			return nil, name, nil, err
		}
		kind := packing(string(head), name)
		if kind == "" {
			return br, name, nil, nil
		}
		if layer == maxLayers {
			return nil, name, nil, l.fail(0, nil, fmt.Sprintf("is packed more than %d times", maxLayers), "unpack it")
		}
		in := &countingReader{r: br}
		var out io.Reader
		switch kind {
		case "gzip":
			zr, err := gzip.NewReader(in)
			if err != nil {
				return nil, name, nil, l.fail(0, err, "is not valid gzip", "unpack it, or name it without .gz if it is not packed")
			}
			l.close = append(l.close, zr)
			out, name = zr, cutSuffixFold(name, ".gz")
		case "bzip2":
			out, name = bzip2.NewReader(in), cutSuffixFold(name, ".bz2")
		case "zip":
			archive, err := l.openArchive(file, br)
			if err != nil {
				return nil, name, nil, err
			}
			if isBook, err := l.isBook(archive); err != nil || isBook {
				return nil, name, archive, err
			}
			entry, err := l.chooseEntry(archive)
			if err != nil {
				return nil, name, nil, err
			}
			rc, err := entry.Open()
			if err != nil {
				return nil, name, nil, l.fail(0, err, fmt.Sprintf("%q in the archive cannot be read", entry.Name), "")
			}
			l.close = append(l.close, rc)
			in, out, name = &countingReader{n: int64(entry.CompressedSize64)}, l.measure(rc, int64(entry.UncompressedSize64)), path.Base(entry.Name)
		}
		file = nil
		br = bufio.NewReaderSize(&packed{in: in, out: out}, maxHeader)
	}
}

// packing returns how a file is packed, from its first bytes and its name; "" means not at all.
func packing(head, name string) string {
	switch {
	case head == "":
		return ""
	case strings.HasPrefix(head, "\x1f\x8b"), strings.HasSuffix(strings.ToLower(name), ".gz"):
		return "gzip"
	case strings.HasPrefix(head, "BZh") && len(head) > 4 && strings.HasPrefix(head[4:], "1AY&SY"):
		return "bzip2"
	case strings.HasPrefix(head, "PK\x03\x04"), strings.HasPrefix(head, "PK\x05\x06"):
		return "zip"
	}
	return ""
}

func cutSuffixFold(name, suffix string) string {
	if strings.HasSuffix(strings.ToLower(name), suffix) {
		return name[:len(name)-len(suffix)]
	}
	return name
}

// archive is an open ZIP archive.
type archive struct {
	*zip.Reader
	at   io.ReaderAt
	size int64
}

// openArchive opens a ZIP archive. file is the file if br reads it from its beginning; otherwise the
// archive comes through a pipe, and openArchive copies it to a temporary file, since the list of an
// archive is at its end.
func (l *Log) openArchive(file *os.File, br *bufio.Reader) (*archive, error) {
	a := &archive{}
	if file != nil {
		if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
			a.at, a.size = file, info.Size()
		}
	}
	if a.at == nil {
		spool, err := os.CreateTemp("", "spex-log-*")
		if err != nil {
			return nil, l.fail(0, err, "cannot be unpacked", "")
		}
		// Without a name the file goes with the process, however that ends. Windows removes only closed files.
		if os.Remove(spool.Name()) != nil {
			l.close = append(l.close, closerFunc(func() error { return os.Remove(spool.Name()) }))
		}
		l.close = append(l.close, spool)
		if a.size, err = io.Copy(spool, io.LimitReader(br, maxSpool+1)); err != nil {
			return nil, l.fail(0, err, "cannot be unpacked", "")
		}
		if a.size > maxSpool {
			return nil, l.fail(0, nil, fmt.Sprintf("is an archive of more than %d bytes", maxSpool), "unpack it")
		}
		a.at = spool
	}
	var err error
	if a.Reader, err = zip.NewReader(a.at, a.size); err != nil {
		return nil, l.fail(0, err, "is a damaged ZIP archive or workbook", "get the file again")
	}
	return a, nil
}

type closerFunc func() error

func (f closerFunc) Close() error { return f() }

// chooseEntry returns the only log of an archive.
func (l *Log) chooseEntry(a *archive) (*zip.File, error) {
	var all, logs []*zip.File
	for _, f := range a.File {
		base := path.Base(f.Name)
		if f.FileInfo().IsDir() || strings.HasPrefix(base, ".") || strings.HasPrefix(f.Name, "__MACOSX/") {
			continue
		}
		all = append(all, f)
		if isLogName(base) {
			logs = append(logs, f)
		}
	}
	// JSON beside another log describes it.
	if others := slices.DeleteFunc(slices.Clone(logs), func(f *zip.File) bool { return strings.EqualFold(path.Ext(f.Name), ".json") }); len(others) > 0 {
		logs = others
	} else if len(logs) == 0 {
		logs = all
	}
	switch len(logs) {
	case 0:
		return nil, l.fail(0, ErrEmpty, "is an archive without files", "")
	case 1:
		if logs[0].Flags&1 != 0 {
			return nil, l.fail(0, nil, "is an archive with a password", "unpack it")
		}
		l.notes.mention("reading %s from the archive", logs[0].Name)
		return logs[0], nil
	}
	names := make([]string, 0, 5)
	for _, f := range logs[:min(len(logs), cap(names))] {
		names = append(names, fmt.Sprintf("%q", f.Name))
	}
	return nil, l.fail(0, nil, fmt.Sprintf("is an archive of %d files, among them %s", len(logs), strings.Join(names, ", ")), "unpack it and name one of them")
}

// isLogName reports whether a file has the name of a log.
func isLogName(name string) bool {
	name = strings.ToLower(name)
	for _, ext := range []string{".gz", ".bz2"} {
		name = strings.TrimSuffix(name, ext)
	}
	switch path.Ext(name) {
	case ".csv", ".tsv", ".tab", ".xes", ".xml", ".xlsx", ".xlsm", ".txt", ".json", ".jsonl", ".ndjson":
		return !strings.HasPrefix(name, "readme") && !strings.HasPrefix(name, "license")
	}
	return false
}
