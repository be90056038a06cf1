package local

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/spexio/spex/internal/node/api"
)

// The kinds of page tokens. A call must refuse a token of another kind or of another
// manager. Otherwise it would continue at a wrong place, and leave out everything before
// that place.
const (
	historyToken  = 'h'
	listToken     = 'l'
	timeToken     = 't'
	deletionToken = 'd'
	moveToken     = 'm'
)

var tokenSums = crc32.MakeTable(crc32.Castagnoli)

// sealToken returns the page token with which a call continues at a place.
func sealToken(kind byte, place []byte) string {
	raw := append([]byte{kind}, place...)
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(raw, crc32.Checksum(raw, tokenSums)))
}

// openToken returns the place that was given to sealToken, and nil for an empty token.
func openToken(kind byte, token string) (place []byte, err error) {
	if token == "" {
		return nil, nil
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(token)
	end := len(raw) - crc32.Size
	if err != nil || end < 1 || raw[0] != kind || binary.BigEndian.Uint32(raw[end:]) != crc32.Checksum(raw[:end], tokenSums) {
		return nil, api.BadPageToken()
	}
	return raw[1:end], nil
}

// sealNext returns the token of the page that begins after an id. If the id is empty, there is
// no next page, and the token is empty.
func sealNext(kind byte, after string) string {
	if after == "" {
		return ""
	}
	return sealToken(kind, []byte(after))
}

// historyTokens creates and reads the page tokens of GetHistory, for api.Reader.History.
type historyTokens struct{}

func (historyTokens) Seal(incarnation, seq uint64) string {
	return sealToken(historyToken, fmt.Appendf(nil, "%d.%d", incarnation, seq))
}

func (historyTokens) Open(token string) (incarnation, seq uint64, ok bool) {
	place, err := openToken(historyToken, token)
	if err != nil {
		return 0, 0, false
	}
	_, err = fmt.Sscanf(string(place), "%d.%d", &incarnation, &seq)
	return incarnation, seq, err == nil
}
