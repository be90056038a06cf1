package console

import (
	"crypto/sha256"
	"encoding/hex"
	"io/fs"
)

// version changes with any file of the pages.
var version = func() string {
	sum := sha256.New()
	err := fs.WalkDir(assets, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := assets.ReadFile(path)
		sum.Write(data)
		return err
	})
	if err != nil {
		panic(err) // the files are part of the program
	}
	return `"` + hex.EncodeToString(sum.Sum(nil)[:12]) + `"`
}()
