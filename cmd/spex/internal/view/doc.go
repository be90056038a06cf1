// Package view has the JSON and the text that several families of commands print, and the look-ups that add to them.
package view
