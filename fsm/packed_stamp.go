package fsm

import (
	"encoding/binary"
	"encoding/hex"
	"strings"

	"github.com/spexio/spex/internal/verdict/provenance"
)

// A packed stamp is a head, and perhaps the id of a trace as 16 bytes. The head is all that stands before that id. It is spelled,
// unless the stamp of a recent step begins with it.

const (
	// stampTraced is the flag for the 16 bytes. Above it lies how many steps back the head is found, or 0.
	stampTraced = 1
	// stampReach is how far back a head is looked for.
	stampReach = 8
	// traceDigits is the length of an id of W3C Trace Context.
	traceDigits = 32
)

// hexValues has the value of each hexadecimal digit in lower case, and 0xff for all other bytes.
var hexValues = func() (values [256]byte) {
	for c := range values {
		values[c] = byte(strings.IndexByte("0123456789abcdef", byte(c)))
	}
	return values
}()

// cutTrace returns the head of a stamp, and the id with which the stamp ends.
func cutTrace(stamp string) (head string, id [traceDigits / 2]byte, found bool) {
	if len(stamp) < traceDigits {
		return stamp, id, false
	}
	head, digits := stamp[:len(stamp)-traceDigits], stamp[len(stamp)-traceDigits:]
	for i := range id {
		high, low := hexValues[digits[2*i]], hexValues[digits[2*i+1]]
		if high|low > 0xf {
			return stamp, id, false
		}
		id[i] = high<<4 | low
	}
	return head, id, true
}

// packStamp packs the stamp of a step of a history.
func packStamp(b []byte, h *stepHistory, seq uint64) []byte {
	stamp := string(h.at(seq).stamp)
	head, id, traced := cutTrace(stamp)
	var back uint64
	for n := uint64(1); n <= min(stampReach, seq-h.first); n++ {
		earlier := string(h.at(seq - n).stamp)
		if len(earlier) == len(stamp) && strings.HasPrefix(earlier, head) {
			back = n
			break
		}
	}
	b = binary.AppendUvarint(b, back<<1|flagIf(traced, stampTraced))
	if back == 0 {
		b = packText(b, head)
	}
	if traced {
		b = append(b, id[:]...)
	}
	return b
}

// packedStampSize estimates the packed bytes for each stamp of a history, from the step at an index and the one before it.
func packedStampSize(h *stepHistory, at int) int {
	stamp := string(h.steps.At(at).stamp)
	head := stamp[:max(0, len(stamp)-traceDigits)]
	if at == 0 || !strings.HasPrefix(string(h.steps.At(at-1).stamp), head) {
		return len(stamp)
	}
	return 1 + traceDigits/2 + len(head)/h.len()
}

// unpackStamp reads the stamp of the next step of a history.
func unpackStamp(u *recordDecoder, h *stepHistory) provenance.Stamp {
	flags := u.uvarint()
	traced := flags&stampTraced != 0
	var head string
	if back := int(flags >> 1); back == 0 {
		head = u.text()
	} else {
		wellFormed(back <= h.len())
		earlier := string(h.steps.At(h.len() - back).stamp)
		wellFormed(!traced || len(earlier) >= traceDigits)
		head = earlier[:len(earlier)-int(flagIf(traced, traceDigits))]
	}
	if !traced {
		return provenance.Stamp(head)
	}
	var digits [traceDigits]byte
	hex.Encode(digits[:], []byte(u.take(traceDigits/2)))
	return provenance.Stamp(head + string(digits[:]))
}
