package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// sourceFile is a parsed Go file.
type sourceFile struct {
	path string // relative to the module
	text []byte
	// constraint is the expression of its go:build line.
	constraint string
	generated  bool
	// afterPackage is the offset at which the package clause ends.
	afterPackage int
	definitions  []*definition
}

// definition is a function, method, type, constant or variable at the top level of a file.
type definition struct {
	file *sourceFile
	name string // Type.Method for a method
	node ast.Node
	// declared is the directive above a function.
	declared declaration
}

var (
	testFunction = regexp.MustCompile(`^(Test|Fuzz|Example)($|[^a-z.][^.]*$)`)
	buildLine    = regexp.MustCompile(`^//go:build (.*)`)
)

func parseSource(name string, text []byte) (*sourceFile, error) {
	syntax, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	f := &sourceFile{path: name, text: text, generated: ast.IsGenerated(syntax), afterPackage: offset(syntax.Name.End())}
	for _, decl := range syntax.Decls {
		if err := f.define(decl); err != nil {
			return nil, err
		}
	}
	return f, f.readComments(syntax.Comments)
}

// offset converts a position in a file set that has only one file.
func offset(pos token.Pos) int { return int(pos) - 1 }

func (f *sourceFile) define(decl ast.Decl) error {
	switch decl := decl.(type) {
	case *ast.FuncDecl:
		d := &definition{file: f, name: decl.Name.Name, node: decl}
		if decl.Recv != nil && len(decl.Recv.List) > 0 {
			receiver, _, _ := strings.Cut(strings.TrimPrefix(types.ExprString(decl.Recv.List[0].Type), "*"), "[")
			d.name = receiver + "." + d.name
		}
		var err error
		if d.declared, err = parseDeclaration(decl.Doc); err != nil {
			return fmt.Errorf("%s: %s: %w", f.path, d.name, err)
		}
		f.definitions = append(f.definitions, d)
	case *ast.GenDecl:
		for _, spec := range decl.Specs {
			for _, name := range namesOf(spec) {
				f.definitions = append(f.definitions, &definition{file: f, name: name.Name, node: spec})
			}
		}
	}
	return nil
}

func namesOf(spec ast.Spec) []*ast.Ident {
	switch spec := spec.(type) {
	case *ast.TypeSpec:
		return []*ast.Ident{spec.Name}
	case *ast.ValueSpec:
		return spec.Names
	}
	return nil
}

// readComments finds the build constraint, and refuses a directive that would have no effect.
func (f *sourceFile) readComments(groups []*ast.CommentGroup) error {
	for _, group := range groups {
		for _, comment := range group.List {
			if match := buildLine.FindStringSubmatch(comment.Text); match != nil {
				f.constraint = match[1]
			}
			if !looksLikeDirective(comment.Text) {
				continue
			}
			aboveTest := slices.ContainsFunc(f.definitions, func(d *definition) bool {
				return (d.isTest() || d.name == "TestMain") && d.function() != nil && d.function().Doc == group
			})
			if !aboveTest {
				return fmt.Errorf("%s: %q belongs to no test; put it directly above a test or TestMain", f.path, comment.Text)
			}
		}
	}
	return nil
}

func (f *sourceFile) isTest() bool { return strings.HasSuffix(f.path, "_test.go") }

// function returns nil for a type, constant or variable.
func (d *definition) function() *ast.FuncDecl {
	function, _ := d.node.(*ast.FuncDecl)
	return function
}

func (d *definition) isTest() bool {
	return d.file.isTest() && d.function() != nil && d.name != "TestMain" && testFunction.MatchString(d.name)
}

// id identifies a definition, also after it has moved to another file of its package.
func (d *definition) id() string { return path.Dir(d.file.path) + " " + d.name }

// code returns the definition's tokens, so it does not depend on comments and spacing.
func (d *definition) code() string {
	text := d.file.text[offset(d.node.Pos()):offset(d.node.End())]
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(text)), text, nil, 0)
	var code strings.Builder
	for {
		_, kind, literal := s.Scan()
		if kind == token.EOF {
			return code.String()
		}
		fmt.Fprintln(&code, kind, literal)
	}
}

// uses reports whether the definition contains an identifier.
func (d *definition) uses(name string) bool {
	for node := range ast.Preorder(d.node) {
		if identifier, ok := node.(*ast.Ident); ok && identifier.Name == name {
			return true
		}
	}
	return false
}

// mentions reports whether a string in the definition names one of the files, or a directory that contains one.
func (d *definition) mentions(files []string) bool {
	for node := range ast.Preorder(d.node) {
		literal, ok := node.(*ast.BasicLit)
		if !ok || literal.Kind != token.STRING {
			continue
		}
		text, _ := strconv.Unquote(literal.Value) // the parser has checked it
		if slices.ContainsFunc(files, func(file string) bool { return namesFile(path.Dir(d.file.path), text, file) }) {
			return true
		}
	}
	return false
}

// namesFile reports whether a string in the package dir refers to a file.
func namesFile(dir, text, file string) bool {
	if strings.Trim(text, "./") == "" {
		return false
	}
	targets := []string{path.Join(dir, text), "docs/reference/" + text}
	if fromRoot := strings.Trim(text, "/"); strings.Contains(fromRoot, "/") && fromRoot[0] != '*' {
		targets = append(targets, fromRoot)
	}
	return slices.ContainsFunc(targets, func(target string) bool {
		matches, _ := path.Match(target, file)
		return matches || strings.HasPrefix(file, target+"/")
	})
}
