// Package view has the JSON and the text that several families of commands print, and the look-ups that add to them.
// It also has the commands that show a model or a deviation as the web UI does.
package view
