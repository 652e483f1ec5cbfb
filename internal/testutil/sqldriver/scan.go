package sqldriver

import (
	"database/sql"
	"database/sql/driver"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// pgx scans arrays, JSON, ranges and more by itself, and only while its cursor is on the row. The rows are in
// memory by then. So their values go to the type map of the same connection, as they would inside the driver.
// This module must not depend on pgx, and reaches that map by reflection.

// typeMap is a *pgtype.Map.
type typeMap interface {
	Scan(oid uint32, format int16, src []byte, dest any) error
	Encode(oid uint32, format int16, value any, buf []byte) ([]byte, error)
}

// These are PostgreSQL's.
const (
	textFormat, binaryFormat = 0, 1
	byteaOID                 = 17
)

// typeMapOf returns nil unless the connection is one of pgx.
func typeMapOf(driverConn any) typeMap {
	v := reflect.ValueOf(driverConn)
	if t := reflect.Indirect(v).Type(); t.PkgPath() != "github.com/jackc/pgx/v5/stdlib" {
		return nil
	}
	conn := v.MethodByName("Conn").Call(nil)[0]
	types, _ := conn.MethodByName("TypeMap").Call(nil)[0].Interface().(typeMap)
	return types
}

// scanWith scans a value that pgx has given to database/sql.
func scanWith(types typeMap, column *sql.ColumnType, value driver.Value, dest any) error {
	oid, err := oidOf(types, column.DatabaseTypeName())
	if err != nil {
		return err
	}
	switch value := value.(type) {
	case nil:
		return types.Scan(oid, textFormat, nil, dest)
	case string:
		return types.Scan(oid, textFormat, []byte(value), dest)
	case []byte:
		if oid != byteaOID {
			return types.Scan(oid, textFormat, value, dest)
		}
	}
	src, err := types.Encode(oid, binaryFormat, value, []byte{})
	if err != nil {
		return err
	}
	return types.Scan(oid, binaryFormat, src, dest)
}

// oidOf undoes DatabaseTypeName, which is a number if pgx does not know the type.
func oidOf(types typeMap, name string) (uint32, error) {
	if oid, err := strconv.ParseUint(name, 10, 32); err == nil {
		return uint32(oid), nil
	}
	found := reflect.ValueOf(types).MethodByName("TypeForName").Call([]reflect.Value{reflect.ValueOf(strings.ToLower(name))})[0]
	if found.IsNil() {
		return 0, fmt.Errorf("testcluster: a pool of OpenDB cannot scan the type %s: use DialPostgreSQL", name)
	}
	return uint32(found.Elem().FieldByName("OID").Uint()), nil
}

// isStandardTarget reports whether pgx leaves a destination to database/sql.
func isStandardTarget(dest any) bool {
	if v := reflect.ValueOf(dest); !v.IsValid() || v.Kind() == reflect.Pointer && v.IsNil() {
		return true // database/sql has the error
	}
	for t := reflect.TypeOf(dest); ; t = t.Elem() {
		_, isArray := t.MethodByName("SetDimensions")
		_, takesBytes := t.MethodByName("ScanBytes")
		switch {
		case t.Implements(reflect.TypeFor[sql.Scanner]()):
			return true
		case isArray, takesBytes:
			return false
		case t.Kind() != reflect.Pointer:
			return isScalar(t)
		}
	}
}

func isScalar(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Slice:
		return t.Elem().Kind() == reflect.Uint8
	case reflect.Struct:
		return t.ConvertibleTo(reflect.TypeFor[time.Time]())
	case reflect.Array, reflect.Map:
		return false
	}
	return true
}
