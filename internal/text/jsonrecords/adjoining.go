package jsonrecords

import (
	"bytes"
	"io"
)

// readInLine reads a line, or one of several objects that follow each other in it, as Firehose writes them. Such a line may have any
// length, and need not end.
func (r *Reader) readInLine() error {
	shared := r.sharedLine == r.line
	ahead, _ := r.in.Peek(r.in.Buffered())
	if ahead[0] != '{' || !shared && isWholeLine(ahead) {
		return r.readLine()
	}
	closed, err := r.readObject(shared)
	if closed && !shared {
		shared, err = r.objectFollows()
	}
	switch {
	case err != nil && err != io.EOF:
		return err
	case closed && shared:
		r.sharedLine = r.line
		return nil
	}
	return r.readLine()
}

// isWholeLine reports whether some bytes begin with a line that ends in them, and certainly has no second object.
func isWholeLine(ahead []byte) bool {
	end := bytes.IndexByte(ahead, '\n')
	return end >= 0 && !bytes.Contains(ahead[:end], []byte("}{")) && !bytes.Contains(ahead[:end], []byte("} {"))
}

// readObject reads until the brackets close, or the line ends. It gives up an object that is too large, unless others share its line.
func (r *Reader) readObject(shared bool) (closed bool, err error) {
	var n nesting
	for shared || len(r.record) <= r.options.MaxBytes {
		if _, err := r.in.Peek(1); err != nil {
			return false, err
		}
		part, _ := r.in.Peek(r.in.Buffered())
		size := 0
		for ; size < len(part) && part[size] != '\n' && !closed; size++ {
			n.take(part[size])
			closed = n.depth == 0
		}
		if len(r.record) <= r.options.MaxBytes {
			r.record = append(r.record, part[:size]...)
		}
		r.skip(size)
		if closed || size < len(part) {
			break
		}
	}
	return closed, nil
}

// objectFollows reports whether a record has been read, and another one begins right behind it or after one blank.
func (r *Reader) objectFollows() (bool, error) {
	ahead, err := r.in.Peek(1)
	if err == nil && ahead[0] == ' ' {
		ahead, err = r.in.Peek(2)
	}
	if err != nil {
		return false, err
	}
	return ahead[len(ahead)-1] == '{' && len(r.record) <= r.options.MaxBytes && isRecord(string(r.record)), nil
}
