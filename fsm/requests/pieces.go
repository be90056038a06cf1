package requests

import (
	"encoding/binary"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/fsm/chunks"
	"github.com/spexio/spex/fsm/internal/segments"
)

// The older requests of a window may lie in pieces. The window then keeps a fingerprint of each, so that Find reads a piece only for a
// retry, or by chance: for one new id in 64, if the window is full. The methods of this file are for Spex's own use.

// fingerprintBytes is the size of a fingerprint. Fingerprints are stored.
const fingerprintBytes = 2

func appendFingerprint(b []byte, id string) []byte {
	return binary.BigEndian.AppendUint16(b, uint16(xxhash.Sum64String(id)))
}

// List returns the requests. The caller must not change them.
func (w *Window) List() *segments.List[Request] { return &w.entries }

// Cut is segments.List.Cut, and also returns the fingerprints for Join. The rest cannot find requests.
func (w *Window) Cut(length, keep int, write func(int, *chunks.List[Request])) (e segments.Extent, fingerprints string, rest Window) {
	rest = Window{EvictedThrough: w.EvictedThrough, ahead: w.ahead}
	e, rest.entries = w.entries.Cut(length, keep, write)
	var added []byte
	for i := w.entries.Extent().Elements; i < e.Elements; i++ {
		added = appendFingerprint(added, w.At(i).ID)
	}
	return e, w.keptFingerprints() + string(added), rest
}

// Join is segments.List.Join. It reports whether the fingerprints fit the pieces.
func (w *Window) Join(e segments.Extent, fingerprints string, read segments.ReadFunc[Request]) bool {
	w.entries.Join(e, read)
	w.fingerprints = fingerprints
	return len(fingerprints) == fingerprintBytes*e.Elements
}

// keptFingerprints leaves out those of forgotten requests.
func (w *Window) keptFingerprints() string {
	return w.fingerprints[len(w.fingerprints)-fingerprintBytes*w.entries.Extent().Elements:]
}

// findInPieces returns the newest request with the id among those in pieces.
func (w *Window) findInPieces(id string) (newest Request, found bool) {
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
