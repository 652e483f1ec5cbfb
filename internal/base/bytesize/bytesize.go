// Package bytesize reads sizes as people type them. It is no part of package parse, so that
// clients do not link its library.
package bytesize

import (
	"errors"
	"math"
	"strings"

	"github.com/dustin/go-humanize"
)

// Parse reads a number of bytes, such as 256MiB, 256Mi, 1.5GB or 1048576.
func Parse(text string) (int64, error) {
	bytes, err := humanize.ParseBytes(strings.TrimSpace(text))
	if err != nil || bytes > math.MaxInt64 || strings.Contains(text, ",") { // the parser would read 1,5GB as 15GB
		return 0, errors.New("give a size like 256MiB or 1.5GiB")
	}
	return int64(bytes), nil
}
