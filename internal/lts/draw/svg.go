package draw

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"strings"

	"github.com/spexio/spex/internal/text/safetext"
)

func visible(text string) string { return safetext.Visible(text) }

// style follows the reader's choice of light or dark. Marks differ by colour and by the pattern of the line.
const style = `
svg{font:12px system-ui,sans-serif;background:#fff;color:#1f2328}
rect{fill:#fff;stroke:#8c959f}rect.final{stroke-width:2.5}
path{fill:none;stroke:#57606a;stroke-width:1.2}
text{fill:#1f2328;text-anchor:middle;dominant-baseline:central}
.plain{opacity:.25}.violates{stroke:#bc4c00;stroke-width:2}.unknown{stroke:#9a6700;stroke-width:2;stroke-dasharray:2 3}.never{stroke-dasharray:5 4}
text.violates{fill:#bc4c00;stroke:none;font-weight:600}text.unknown{fill:#9a6700;stroke:none;font-weight:600}text.never{fill:#57606a}
.tip,.start{fill:#57606a;stroke:none}
@media(prefers-color-scheme:dark){
svg{background:#0d1117;color:#e6edf3}rect{fill:#161b22;stroke:#6e7681}path{stroke:#9198a1}text{fill:#e6edf3}text.never{fill:#9198a1}.tip,.start{fill:#9198a1}
.violates{stroke:#f0883e}text.violates{fill:#f0883e}.unknown{stroke:#d29922}text.unknown{fill:#d29922}}
path.tip{fill:context-stroke}
`

// WriteSVG writes the drawing as one SVG document without scripts, links or fonts from elsewhere.
func (d *Drawing) WriteSVG(w io.Writer, title string) error {
	var b bytes.Buffer
	p := d.Picture
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%.0f" height="%.0f" viewBox="0 0 %.0f %.0f" role="img">`,
		p.Width, p.Height, p.Width, p.Height)
	fmt.Fprintf(&b, "<title>%s</title><style>%s</style>\n", escape(visible(title)), style)
	b.WriteString(`<defs><marker id="tip" viewBox="0 0 8 8" refX="7" refY="4" markerWidth="8" markerHeight="8" markerUnits="userSpaceOnUse" orient="auto">` +
		`<path class="tip" d="M0 1 8 4 0 7Z"/></marker></defs>` + "\n")
	for i, path := range p.Edges {
		mark := Normal
		if i < len(d.Chart.Moves) {
			mark = d.Chart.Moves[i].Mark
		}
		class := strings.TrimSpace(string(mark) + map[bool]string{true: " plain"}[path.Plain])
		fmt.Fprintf(&b, `<path%s marker-end="url(#tip)" d="%s"/>`+"\n", attribute(class), path.data())
	}
	for i, s := range d.Chart.States {
		at, size := p.Nodes[i], d.Sizes[i]
		fmt.Fprintf(&b, `<g><title>%s</title><rect%s x="%.1f" y="%.1f" width="%.1f" height="%.1f" rx="5"/>`, escape(visible(s.Name)),
			attribute(map[bool]string{true: "final"}[s.Final]), at.X-size.Width/2, at.Y-size.Height/2, size.Width, size.Height)
		writeText(&b, at, d.Names[i], "")
		b.WriteString("</g>\n")
	}
	for i, m := range d.Chart.Moves {
		if path := p.Edges[i]; !path.Plain {
			writeText(&b, path.Label, d.Labels[i], string(m.Mark))
			b.WriteByte('\n')
		}
	}
	for _, at := range p.Nodes[len(d.Chart.States):] {
		fmt.Fprintf(&b, `<circle class="start" cx="%.1f" cy="%.1f" r="%d"/>`+"\n", at.X, at.Y, dot/2)
	}
	b.WriteString("</svg>\n")
	_, err := w.Write(b.Bytes())
	return err
}

// data returns the path in the notation of SVG.
func (p Path) data() string {
	var b strings.Builder
	for i, at := range p.Points {
		switch {
		case i == 0:
			b.WriteByte('M')
		case i%3 == 1:
			b.WriteByte('C')
		default:
			b.WriteByte(' ')
		}
		fmt.Fprintf(&b, "%.1f %.1f", at.X, at.Y)
	}
	return b.String()
}

func writeText(b *bytes.Buffer, at Point, lines []string, class string) {
	y := at.Y - float64(len(lines)-1)*lineHeight/2
	for i, l := range lines {
		fmt.Fprintf(b, `<text%s x="%.1f" y="%.1f">%s</text>`, attribute(class), at.X, y+float64(i)*lineHeight, escape(l))
	}
}

func attribute(class string) string {
	if class == "" {
		return ""
	}
	return ` class="` + class + `"`
}

func escape(text string) string {
	var b strings.Builder
	_ = xml.EscapeText(&b, []byte(text)) // A strings.Builder returns no error.
	return b.String()
}
