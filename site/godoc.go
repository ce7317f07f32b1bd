// Godoc prints the documentation of one Go package as an HTML page. It only parses the package, so it needs none of the
// package's dependencies.
//
// Usage: go run site/godoc.go FOLDER IMPORT_PATH
package main

import (
	"go/ast"
	"go/build"
	"go/doc"
	"go/doc/comment"
	"go/format"
	"go/parser"
	"go/token"
	"html/template"
	"log"
	"os"
	"path"
	"path/filepath"
	"strings"
)

const page = `<!DOCTYPE html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Go package {{.Name}} - Palisade</title>
<link rel="stylesheet" href="../../plain.css">
<nav><a href="../../reference/api.html">Palisade manual</a></nav>
<h1>Go package {{.Name}}</h1>
<pre>import "{{.ImportPath}}"</pre>
{{prose .Doc}}
<h2>Index</h2>
<ul class="index">
{{range .Funcs}}{{template "entry" .}}{{end}}
{{range .Types}}<li><a href="#{{.Name}}">type {{.Name}}</a>
<ul>{{range .Funcs}}{{template "entry" .}}{{end}}{{range .Methods}}{{template "entry" .}}{{end}}</ul></li>
{{end}}
</ul>
{{if .Consts}}<h2>Constants</h2>{{template "values" .Consts}}{{end}}
{{if .Vars}}<h2>Variables</h2>{{template "values" .Vars}}{{end}}
{{if .Funcs}}<h2>Functions</h2>{{template "funcs" .Funcs}}{{end}}
{{range .Types}}
<h2 id="{{.Name}}">type {{.Name}}</h2>
{{range fields .}}<a id="{{.}}"></a>{{end}}<pre>{{code .Decl}}</pre>
{{prose .Doc}}
{{template "values" .Consts}}{{template "values" .Vars}}{{template "funcs" .Funcs}}{{template "funcs" .Methods}}
{{end}}
</html>
{{define "entry"}}<li><a href="#{{anchor .}}">{{.Name}}</a></li>{{end}}
{{define "values"}}{{range .}}
{{range .Names}}<a id="{{.}}"></a>{{end}}<pre>{{code .Decl}}</pre>
{{prose .Doc}}
{{end}}{{end}}
{{define "funcs"}}{{range .}}
<h3 id="{{anchor .}}">func {{anchor .}}</h3>
<pre>{{code .Decl}}</pre>
{{prose .Doc}}
{{end}}{{end}}`

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// anchor returns the name by which doc comments link to a function or method.
func anchor(function *doc.Func) string {
	if function.Recv == "" {
		return function.Name
	}
	receiver, _, _ := strings.Cut(strings.TrimPrefix(function.Recv, "*"), "[")
	return receiver + "." + function.Name
}

// fields returns the names by which doc comments link to the fields of a struct or the methods of an interface.
func fields(named *doc.Type) (anchors []string) {
	var members []*ast.Field
	switch definition := named.Decl.Specs[0].(*ast.TypeSpec).Type.(type) {
	case *ast.StructType:
		members = definition.Fields.List
	case *ast.InterfaceType:
		members = definition.Methods.List
	}
	for _, member := range members {
		for _, name := range member.Names {
			anchors = append(anchors, named.Name+"."+name.Name)
		}
	}
	return anchors
}

// linkURL leads to this site for Palisade's packages, and to pkg.go.dev for all others.
func linkURL(link *comment.DocLink) string {
	if !strings.HasPrefix(link.ImportPath, "palisade.invalid/") {
		return link.DefaultURL("https://pkg.go.dev")
	}
	local := comment.DocLink{Recv: link.Recv, Name: link.Name}
	return path.Base(link.ImportPath) + ".html" + local.DefaultURL("")
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: go run site/godoc.go FOLDER IMPORT_PATH")
	}
	folder, positions := os.Args[1], token.NewFileSet()
	var files []*ast.File
	for _, name := range must(build.ImportDir(folder, 0)).GoFiles {
		files = append(files, must(parser.ParseFile(positions, filepath.Join(folder, name), nil, parser.ParseComments)))
	}
	pkg := must(doc.NewFromFiles(positions, files, os.Args[2]))
	printer := pkg.Printer()
	printer.DocLinkURL = linkURL
	functions := template.FuncMap{
		"anchor": anchor,
		"fields": fields,
		"prose":  func(text string) template.HTML { return template.HTML(printer.HTML(pkg.Parser().Parse(text))) },
		"code": func(declaration ast.Decl) (string, error) {
			var text strings.Builder
			err := format.Node(&text, positions, declaration)
			return text.String(), err
		},
	}
	if err := must(template.New("page").Funcs(functions).Parse(page)).Execute(os.Stdout, pkg); err != nil {
		log.Fatal(err)
	}
}
