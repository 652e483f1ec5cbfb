package stores_test

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
)

func socketOfPostgreSQL(source string) string {
	_, dir, _ := strings.Cut(source, "host=")
	return filepath.Join(dir, ".s.PGSQL.5432")
}

// useServer sends all new connections to another server.
func (f *fleet) useServer(socket string) {
	link := filepath.Join(f.dir, "server")
	must(f.t, os.Symlink(socket, link+".new"))
	must(f.t, os.Rename(link+".new", link))
	f.socket = socket
}

// connectToDatabase gives a pod a proxy of its own to the server, and returns the variables for that.
func (f *fleet) connectToDatabase(p *pod) []string {
	source := f.source()
	if f.driver != "sqlite" {
		ip := "127.0.0.1"
		if p.host != nil {
			ip = routerIP
		}
		l := listenAt(f.t, ip+":0")
		network, server := "unix", filepath.Join(f.dir, "server")
		if f.driver == "s3" {
			network, server = "tcp", f.bucketAddress()
		}
		p.cleanUp = append(p.cleanUp, startProxy(l, network, server, func(net.Conn) func() flow {
			return func() flow { return flow(p.database.Load()) }
		}))
		source = fmt.Sprintf(map[string]string{"pgx": "postgres://postgres@%s/%s?sslmode=disable", "mysql": "root@tcp(%s)/%s", "s3": "http://%s/%s"}[f.driver], l.Addr(), f.dbName)
	}
	return []string{"DRIVER=" + f.driver, "DATABASE=" + source, "ARBITER=" + f.record}
}

func setDatabase(to flow, pods ...*pod) {
	for _, p := range pods {
		p.database.Store(int32(to))
	}
}

// source is the data source name without a proxy.
func (f *fleet) source() string {
	switch f.driver {
	case "sqlite":
		return filepath.Join(f.dir, "app.db")
	case "mysql":
		return "root@unix(" + f.socket + ")/" + f.dbName
	}
	return "user=postgres sslmode=disable dbname=" + f.dbName + " host=" + filepath.Dir(f.socket)
}

// query waits until a statement succeeds, and scans its row.
func (f *fleet) query(statement string, values ...any) {
	f.t.Helper()
	db, err := sql.Open(f.driver, f.source())
	must(f.t, err)
	defer db.Close()
	f.await(statement, func() bool { return db.QueryRow(statement).Scan(values...) == nil })
}

// storedRecord is what the tests need to know of the arbiter's record.
type storedRecord struct {
	Format int `json:"raftlock_arbiter"`
	Record struct {
		Generation int64 `json:"generation,string"`
		Sequence   int
		Admission  struct{ Fingerprint string }
		Tokens     int64               `json:"tokens,string"`
		Work       struct{ Apart any } // nil unless the finished work is in a second row
	}
	size int
}

func (f *fleet) stored() (r storedRecord) {
	f.t.Helper()
	var text []byte
	if f.driver == "s3" {
		text = f.recordInBucket()
	} else {
		f.query("SELECT record FROM raftlock_arbiter WHERE name = '"+f.record+"'", &text)
	}
	must(f.t, json.Unmarshal(text, &r))
	r.size = len(text)
	return r
}
