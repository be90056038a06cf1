package textin

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// encode writes a text in another encoding.
func encode(t *testing.T, e encoding.Encoding, text string) string {
	t.Helper()
	out, err := e.NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestReader(t *testing.T) {
	const german = "Fall;Tätigkeit\n1;prüfen – groß\n"
	long := strings.Repeat("a line of ASCII\n", 10_000)
	for _, tc := range []struct {
		name, text, want string
		enc              Encoding
	}{
		{"empty", "", "", UTF8},
		{"ASCII", "a\nb\n", "a\nb\n", UTF8},
		{"UTF-8", german, german, UTF8},
		{"UTF-8 with a mark", "\ufeff" + german, german, UTF8},
		{"a mark alone", "\ufeff", "", UTF8},
		{"UTF-16, little end first", encode(t, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), german), german, UTF16},
		{"UTF-16, big end first", encode(t, unicode.UTF16(unicode.BigEndian, unicode.UseBOM), german), german, UTF16},
		{"UTF-16 without a mark", encode(t, unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), german), german, UTF16},
		{"UTF-16 without a mark, big end first", encode(t, unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM), german), german, UTF16},
		{"UTF-32", encode(t, utf32.UTF32(utf32.LittleEndian, utf32.UseBOM), german), german, UTF32},
		{"Windows-1252", encode(t, charmap.Windows1252, german), german, Windows1252},
		{"Windows-1252 after much ASCII", long + encode(t, charmap.Windows1252, german), long + german, Windows1252},
		{"UTF-8 after much ASCII", long + german, long + german, UTF8},
		{"French", encode(t, charmap.Windows1252, "l’été à Noël, 5 € œuvre «ça»"), "l’été à Noël, 5 € œuvre «ça»", Windows1252},
		{"Spanish", encode(t, charmap.Windows1252, "¿Año 1º? ¡SEÑOR ÁLVAREZ!"), "¿Año 1º? ¡SEÑOR ÁLVAREZ!", Windows1252},
		{"old Mac", "a,b\r1,ä\r", "a,b\n1,ä\n", UTF8},
		{"old Mac, one line", "a,b\r", "a,b\n", UTF8},
		{"CRLF", "a,b\r\n1,\"x\ry\"\r\n", "a,b\r\n1,\"x\ry\"\r\n", UTF8},
		{"converted twice", "a,b\r\r\n1,2\r\r\n", "a,b\r\r\n1,2\r\r\n", UTF8},
		{"Mac in UTF-16", encode(t, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), "a\rb\r"), "a\nb\n", UTF16},
		{"damaged UTF-8", "ä\n\xe4\n", "ä\n\xe4\n", Unknown},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for how, in := range map[string]io.Reader{
				"at once": strings.NewReader(tc.text), "byte by byte": iotest.OneByteReader(strings.NewReader(tc.text)),
			} {
				r, err := NewReader(in)
				if err != nil {
					t.Fatal(err)
				}
				var out io.Reader = r
				if how != "at once" {
					out = iotest.OneByteReader(r)
				}
				got, err := io.ReadAll(out)
				if err != nil || string(got) != tc.want || r.Encoding() != tc.enc {
					t.Errorf("%s: got %v, %s, %.80q, want %s, %.80q", how, err, r.Encoding(), got, tc.enc, tc.want)
				}
			}
		})
	}
}

// A text in a code page that is not the Western one keeps its bytes, and is not read wrong.
func TestOtherCodePagesAreNotGuessed(t *testing.T) {
	for name, text := range map[string]string{
		"Russian":  encode(t, charmap.Windows1251, "заявка принята"),
		"Polish":   encode(t, charmap.Windows1250, "zamówienie przyjęte, płatność"),
		"Greek":    encode(t, charmap.Windows1253, "παραγγελία"),
		"Japanese": encode(t, japanese.ShiftJIS, "注文を受け付けました"),
		"Mac":      encode(t, charmap.Macintosh, "geprüft und bestätigt"),
	} {
		r, err := NewReader(strings.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(r)
		if err != nil || string(got) != text || r.Encoding() != Unknown {
			t.Errorf("%s: got %v, %s, %q", name, err, r.Encoding(), got)
		}
	}
}

func TestReaderPassesErrorsOn(t *testing.T) {
	broken := errors.New("broken")
	if _, err := NewReader(iotest.ErrReader(broken)); !errors.Is(err, broken) {
		t.Errorf("at the beginning: %v", err)
	}
	r, err := NewReader(io.MultiReader(strings.NewReader("ä,b\r"), iotest.ErrReader(broken)))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); !errors.Is(err, broken) || string(got) != "ä,b\n" {
		t.Errorf("later: %q, %v", got, err)
	}
}
