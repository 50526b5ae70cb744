package visit

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	skillsHeader = "Skerry-Rank-Skills"
	// skillsMark begins its value, because the encoding of no skills is empty.
	skillsMark   = "="
	termsHeader  = "Skerry-Home-Terms"
	limitsHeader = "Skerry-Home-Limits"
	// unknownLimits is the value of limitsHeader while the home has not reported its limits.
	unknownLimits = "-"
)

// WriteTerms adds a held command's terms to the call that starts it.
func WriteTerms(h http.Header, terms *skerryv1.HomeTerms) { h.Set(termsHeader, Encode(terms)) }

// ReadTerms returns nil for a command that gets the runner's own settings.
func ReadTerms(h http.Header) (terms *skerryv1.HomeTerms, err error) {
	if text := h.Get(termsHeader); text != "" {
		terms = &skerryv1.HomeTerms{}
		err = Decode(text, terms)
	}
	return terms, err
}

// WriteSkills tells the runner of a rank 0 which skills it gets, so that the other ranks get the same.
func WriteSkills(h http.Header, skills *skerryv1.HeldSkills) {
	h.Set(skillsHeader, skillsMark+Encode(skills))
}

// ReadSkills returns nil if WriteSkills was not called.
func ReadSkills(h http.Header) (skills *skerryv1.HeldSkills, err error) {
	if text, ok := strings.CutPrefix(h.Get(skillsHeader), skillsMark); ok {
		skills = &skerryv1.HeldSkills{}
		err = Decode(text, skills)
	}
	return skills, err
}

// WriteLimits marks a call on a workspace that is on a visit. limits is nil if the home's are unknown.
func WriteLimits(h http.Header, limits *skerryv1.WorkspaceLimits) {
	if limits == nil {
		h.Set(limitsHeader, unknownLimits)
		return
	}
	h.Set(limitsHeader, Encode(limits))
}

// OnVisit reports whether WriteLimits has marked a call.
func OnVisit(h http.Header) bool { return h.Get(limitsHeader) != "" }

// ReadLimits returns nil limits for a workspace that is at home. If known is false, the workspace keeps the limits that it has.
func ReadLimits(h http.Header) (limits *skerryv1.WorkspaceLimits, known bool, err error) {
	switch text := h.Get(limitsHeader); text {
	case unknownLimits:
		return nil, false, nil
	case "":
		return nil, true, nil
	default:
		limits = &skerryv1.WorkspaceLimits{}
		return limits, true, Decode(text, limits)
	}
}

// Encode returns a message as text for a header or a record.
func Encode(m proto.Message) string {
	data, _ := proto.Marshal(m) // it fails only for invalid UTF-8, and the messages were decoded from the wire
	return base64.RawStdEncoding.EncodeToString(data)
}

// Decode reads the result of Encode.
func Decode(text string, into proto.Message) error {
	data, err := base64.RawStdEncoding.DecodeString(text)
	if err == nil {
		err = proto.Unmarshal(data, into)
	}
	if err != nil {
		return fmt.Errorf("read the settings of the home runner: %w", err)
	}
	return nil
}
