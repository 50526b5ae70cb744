package main

import (
	"fmt"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
)

// board is one dashboard. It is built in the classic schema, which Grafana 10 imports.
type board struct {
	uid, title, description string
	// coordinators adds the variable that COORDINATORS needs.
	coordinators bool
	rows         []row
}

type row struct {
	title  string
	panels []panel
}

var datasource = common.DataSourceRef{Type: cog.ToPtr("prometheus"), Uid: cog.ToPtr("${datasource}")}

func (b board) build() (dashboard.Dashboard, error) {
	tags := []string{"skerry"}
	d := dashboard.NewDashboardBuilder(b.title).Uid(b.uid).Description(b.description).Tags(tags).
		Editable().Tooltip(dashboard.DashboardCursorSyncCrosshair).Refresh("30s").Time("now-6h", "now").
		Link(dashboard.NewDashboardLinkBuilder("Skerry").Type(dashboard.DashboardLinkTypeDashboards).Tags(tags).IncludeVars(true).KeepTime(true)).
		Annotation(dashboard.NewAnnotationQueryBuilder().Name("Alerts").Datasource(datasource).Enable(true).IconColor("red").
			Expr(`ALERTS{alertstate="firing", alertname=~"Skerry.*", cluster="$cluster"}`).Step("60s").TitleFormat("{{alertname}}").TextFormat("{{instance}}")).
		WithVariable(dashboard.NewDatasourceVariableBuilder("datasource").Label("Data source").Type("prometheus")).
		WithVariable(variable("cluster", "Cluster", "label_values(skerry_build_info, cluster)"))
	if b.coordinators {
		d.WithVariable(instances("coordinator", "Coordinator", "coordinator"))
	}
	d.WithVariable(instances("runner", "Runner", "runnerd"))
	var id uint32
	for _, r := range b.rows {
		id++
		d.WithRow(dashboard.NewRowBuilder(r.title).Id(id))
		for _, p := range r.panels {
			id++
			d.WithPanel(p.builder(id))
		}
	}
	return d.Build()
}

func variable(name, label, query string) *dashboard.QueryVariableBuilder {
	return dashboard.NewQueryVariableBuilder(name).Label(label).Datasource(datasource).Definition(query).Query(dashboard.StringOrMap{String: &query}).
		Refresh(dashboard.VariableRefreshOnTimeRangeChanged).Sort(dashboard.VariableSortAlphabeticalAsc)
}

func instances(name, label, daemon string) *dashboard.QueryVariableBuilder {
	all := dashboard.VariableOption{Text: dashboard.StringOrArrayOfString{String: cog.ToPtr("All")}, Value: dashboard.StringOrArrayOfString{String: cog.ToPtr("$__all")}}
	return variable(name, label, fmt.Sprintf(`label_values(skerry_build_info{cluster="$cluster", daemon=%q}, instance)`, daemon)).
		Multi(true).IncludeAll(true).AllValue(".*").Current(all)
}
