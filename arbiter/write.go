package arbiter

import (
	"context"
	"database/sql"
	"unicode/utf8"
)

// A write is a compare-and-swap of one row.
type write struct {
	name          string
	version, next string
	// The new content is head and tail. The old one ends with tail, too, so the server need not be sent that.
	head, tail string
}

// keepTail moves what the content's end has in common with the old content into tail. A record ends with
// the cluster's secret, and a server logs the parameters of a slow statement.
// The tail is ASCII, so it has as many characters as bytes in each encoding.
func (w *write) keepTail(old string) {
	content, n := w.head, 0
	for n < min(len(content), len(old)) {
		last := content[len(content)-1-n]
		if last >= utf8.RuneSelf || last != old[len(old)-1-n] {
			break
		}
		n++
	}
	w.head, w.tail = content[:len(content)-n], content[len(content)-n:]
}

func (w write) run(ctx context.Context, conn *sql.Conn, stmts *statements) error {
	var result sql.Result
	var err error
	if w.version == "" {
		result, err = conn.ExecContext(ctx, stmts.insert, w.next, w.head+w.tail, w.name)
	} else {
		result, err = conn.ExecContext(ctx, stmts.update, w.next, w.head, len(w.tail), w.name, w.version)
	}
	if matches(err, "Error 1062") { // MySQL's duplicate key
		return ErrConflict
	}
	if err != nil {
		return err
	}
	rows, err := result.RowsAffected()
	if err == nil && rows == 0 {
		return ErrConflict
	}
	return err
}
