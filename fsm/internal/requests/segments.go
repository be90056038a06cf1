package requests

import (
	"encoding/binary"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/fsm/internal/segments"
)

// The older requests of a window may lie in segments, which are stored apart and read on demand (package fsm/internal/segments). The window
// then keeps a fingerprint, a short hash, of each of their ids. So a look-up reads a segment only for a retry, or by chance: for one new id
// in 64, if the window is full.

// fingerprintBytes is the size of the short hash that a window keeps of each request id in a stored segment, to avoid reading the segment
// for a new id. These hashes are stored, so the size is part of the format.
const fingerprintBytes = 2

func appendFingerprint(b []byte, id string) []byte {
	return binary.BigEndian.AppendUint16(b, uint16(xxhash.Sum64String(id)))
}

// List returns the window's requests, the oldest first, as a list that reads its stored segments on demand. The caller must not change
// them.
func (w *Window) List() *segments.List[Request] { return &w.entries }

// Cut divides the window for storage: its older requests go into segments of length requests each, and at least keep of the newest, if
// there are so many, stay in the result rest. It passes each new or changed segment to write, with its number, and leaves w as it is. e
// says which segments there are, and fingerprints has a short hash of each request id in them; Join needs both. rest is only for storing,
// and cannot look up ids.
func (w *Window) Cut(length, keep int, write func(int, *segments.ChunkList[Request])) (e segments.Extent, fingerprints string, rest Window) {
	rest = Window{EvictedThrough: w.EvictedThrough, ahead: w.ahead}
	e, rest.entries = w.entries.Cut(length, keep, write)
	var added []byte
	for i := w.entries.Extent().Elements; i < e.Elements; i++ {
		added = appendFingerprint(added, w.At(i).ID)
	}
	return e, w.keptFingerprints() + string(added), rest
}

// Join undoes a Cut when a window is loaded: it puts the stored segments e before the requests of w, which calls read when it first needs
// one. fingerprints has the short hashes of the request ids in the segments. Join reports whether there is exactly one for each.
func (w *Window) Join(e segments.Extent, fingerprints string, read segments.ReadFunc[Request]) bool {
	w.entries.Join(e, read)
	w.fingerprints = fingerprints
	return len(fingerprints) == fingerprintBytes*e.Elements
}

// keptFingerprints returns the short hashes of the request ids in stored segments, without those of requests that the window has forgotten.
func (w *Window) keptFingerprints() string {
	return w.fingerprints[len(w.fingerprints)-fingerprintBytes*w.entries.Extent().Elements:]
}

// findInSegments returns the newest request with the id among those in the window's stored segments. It reads a segment only if the short
// hash of an id in it matches.
func (w *Window) findInSegments(id string) (newest Request, found bool) {
	if w.fingerprints == "" {
		return Request{}, false
	}
	all := w.keptFingerprints()
	wanted := string(appendFingerprint(make([]byte, 0, fingerprintBytes), id))
	for at := 0; ; at++ {
		skipped := strings.Index(all[at:], wanted)
		if skipped < 0 {
			return newest, found
		}
		at += skipped
		if at%fingerprintBytes == 0 && w.At(at/fingerprintBytes).ID == id {
			newest, found = *w.At(at / fingerprintBytes), true
		}
	}
}
