package hostbind

import (
	"path/filepath"
	"reflect"
	"strings"
)

// InConfig returns a daemon's directory and its files of credentials, by their YAML keys.
func InConfig(config any) Private { return inValue(reflect.ValueOf(config)) }

func isPrivateKey(key string) bool {
	return key == "data_dir" || strings.HasSuffix(key, "_file") && key != "ca_file" && key != "cert_file"
}

func inValue(v reflect.Value) (paths Private) {
	switch v = reflect.Indirect(v); v.Kind() {
	case reflect.Map, reflect.Slice:
		for _, element := range v.Seq2() {
			paths = append(paths, inValue(element)...)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if isPrivateKey(field.Tag.Get("yaml")) && !value.IsZero() {
				name, _ := filepath.Abs(value.String()) // the daemon could not open it either
				paths = append(paths, name)
			} else if field.IsExported() {
				paths = append(paths, inValue(value)...)
			}
		}
	default:
	}
	return paths
}
