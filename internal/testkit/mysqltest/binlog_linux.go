package mysqltest

import "path/filepath"

// BinaryLog returns a file of the binary log as the product's own tool prints it, with the values of the rows and the times in UTC.
func (s *Server) BinaryLog(file string) (string, error) {
	cmd := s.client("mysqlbinlog", "mariadb-binlog", "--verbose", "--base64-output=decode-rows", filepath.Join(s.dir, "data", file))
	cmd.Env = append(cmd.Environ(), "TZ=UTC")
	return output(cmd)
}
