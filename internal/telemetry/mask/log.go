package mask

import (
	"fmt"
	"log/slog"
)

// Attr masks a log message or attribute. Use it as slog.HandlerOptions.ReplaceAttr.
// The key "token" is for token IDs, so its value is masked only by form.
func Attr(_ []string, a slog.Attr) slog.Attr {
	if kind := a.Value.Kind(); kind != slog.KindString && kind != slog.KindAny {
		return a
	}
	if a.Key != "token" && secretFlag().MatchString("-"+a.Key) {
		return slog.String(a.Key, Redacted)
	}
	var text string
	switch v := a.Value.Any().(type) {
	case []string:
		return slog.Any(a.Key, Args(v))
	case []byte:
		text = string(v)
	default:
		text = fmt.Sprintf("%+v", v)
	}
	if masked := Text(text); masked != text {
		return slog.String(a.Key, masked)
	}
	return a
}
