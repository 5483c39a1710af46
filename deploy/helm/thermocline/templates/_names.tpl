{{- define "thermocline.name" -}}
{{ ternary .Release.Name (print .Release.Name "-thermocline") (contains "thermocline" .Release.Name) | trunc 52 | trimSuffix "-" }}
{{- end }}

{{- define "thermocline.domain" -}}
{{ include "thermocline.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "thermocline.labels" -}}
{{ dict "app.kubernetes.io/name" "thermocline" "app.kubernetes.io/instance" .Release.Name | toJson }}
{{- end }}

{{- define "thermocline.metadata" -}}
metadata:
  name: {{ include "thermocline.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{ include "thermocline.labels" . }}
{{- end }}
