package route

import (
	"encoding/base64"
	"encoding/binary"
	"strings"
	"unicode/utf8"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
)

// The first byte of a page token tells its form.
const (
	// formShard is the number of a shard that the cluster was formed with, in four bytes of which this is the first, and an id.
	formShard = 0
	// formSlots is a walkPlace: its two numbers, and for each piece the shard, the first slot, the length of the id and
	// the id. All these numbers have two bytes.
	formSlots = 1
	// formTime is a place in the order of time. That order is one for all slots, so it names none.
	formTime = 2
)

func shardToken(id uint32, after string) string {
	return base64.RawURLEncoding.EncodeToString(append(binary.BigEndian.AppendUint32(nil, id), after...))
}

func (p walkPlace) token() string {
	put := binary.BigEndian.AppendUint16
	raw := put(put([]byte{formSlots}, uint16(p.shards)), uint16(p.shard))
	for _, piece := range p.pieces {
		raw = append(put(put(put(raw, uint16(piece.Shard)), uint16(piece.slots.First)), uint16(len(piece.after))), piece.after...)
	}
	return base64.RawURLEncoding.EncodeToString(raw)
}

// parseWalkToken returns the place in a token. Its pieces lack the ends of their slots.
func parseWalkToken(token string) (p walkPlace, ok bool) {
	raw, err := base64.RawURLEncoding.DecodeString(token)
	number := func(at int) uint32 { return uint32(binary.BigEndian.Uint16(raw[at:])) }
	switch {
	case err != nil:
		return p, false
	case len(raw) >= 4 && raw[0] == formShard:
		p.shard = binary.BigEndian.Uint32(raw)
		p.pieces = []walkPiece{{Part{Shard: p.shard}, string(raw[4:])}}
		return p, utf8.Valid(raw[4:])
	case len(raw) < 5 || raw[0] != formSlots:
		return p, false
	}
	p.shards, p.shard = number(1), number(3)
	for raw = raw[5:]; len(raw) >= 6; {
		end := 6 + int(number(4))
		if end > len(raw) || !utf8.Valid(raw[6:end]) {
			return p, false
		}
		p.pieces = append(p.pieces, walkPiece{Part{Shard: number(0), slots: machine.Slots{First: number(2)}}, string(raw[6:end])})
		raw = raw[end:]
	}
	return p, len(raw) == 0 && len(p.pieces) > 0
}

// TimeToken returns the page token of a place in the order of time.
func TimeToken(at fsm.Place) string {
	return base64.RawURLEncoding.EncodeToString(append([]byte{formTime}, api.FormatPlace(at)...))
}

// ParseTimeToken returns the place in a token, and the beginning for an empty one.
func ParseTimeToken(token string) (fsm.Place, error) {
	if token == "" {
		return fsm.Place{}, nil
	}
	raw, err := base64.RawURLEncoding.DecodeString(token)
	text, ok := strings.CutPrefix(string(raw), string(rune(formTime)))
	if err != nil || !ok || text == "" {
		return fsm.Place{}, api.BadPageToken()
	}
	return api.ParsePlace(text)
}
