{{- $secure := not (empty .Values.certsSecret) }}
{{- $host := print "$(POD)." (include "thermocline.domain" .) -}}
apiVersion: apps/v1
kind: StatefulSet
{{ include "thermocline.metadata" . }}
spec:
  serviceName: {{ include "thermocline.name" . }}
  replicas: {{ .Values.brokers }}
  ordinals: {start: 1}
  # None is ready alone. Updates still take one after the other.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{ include "thermocline.labels" . }}
  template:
    metadata:
      labels: {{ include "thermocline.labels" . }}
      annotations: {{ merge (dict "checksum/settings" (include (print .Template.BasePath "/configmap.yaml") . | sha256sum)) .Values.podAnnotations | toJson }}
    spec:
      # A Service's variables could be taken for settings: both begin with THERMOCLINE_.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 120
      serviceAccountName: {{ .Values.serviceAccountName | default "default" | quote }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      {{- with .Values.spreadBy }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: {{ quote . }}
              labelSelector:
                matchLabels: {{ include "thermocline.labels" $ }}
      {{- end }}
      {{- with .Values.rackLabel }}
      topologySpreadConstraints:
        - topologyKey: {{ quote . }}
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{ include "thermocline.labels" $ }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: broker
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.Version }}"
          args:
            - broker
            - --config=/etc/thermocline/broker.yaml
            - --node.id=$(NUMBER)
            - --peer.advertised={{ $host }}:9095
            - --advertised.listeners={{ ternary "SASL_SSL" "PLAINTEXT" $secure }}://{{ $host }}:9092
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NUMBER
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - {name: THERMOCLINE_NODE_ID, value: $(NUMBER)} # for preStop, which gets no arguments
            - {name: THERMOCLINE_PEER_ADVERTISED, value: "{{ $host }}:9095"}
            - {name: THERMOCLINE_ADVERTISED_LISTENERS, value: "{{ ternary "SASL_SSL" "PLAINTEXT" $secure }}://{{ $host }}:9092"}
            {{- with .Values.rackLabel }}
            - name: THERMOCLINE_BROKER_RACK
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}}
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- with .Values.store.secret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: http, containerPort: 9644}
          # A hook cannot forbid a stop. It delays it for half of the grace period, and 15 s for a last request.
          lifecycle:
            preStop:
              exec:
                command: [/usr/bin/thermocline, broker, ok-to-stop, --config=/etc/thermocline/broker.yaml, --wait, --timeout=60s]
          readinessProbe:
            httpGet: {path: /readyz, port: 9644, scheme: {{ ternary "HTTPS" "HTTP" $secure }}}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: 9644, scheme: {{ ternary "HTTPS" "HTTP" $secure }}}
            timeoutSeconds: 10
            failureThreshold: 12
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/thermocline}
            - {name: tmp, mountPath: /tmp}
            - {name: settings, mountPath: /etc/thermocline}
            {{- if $secure }}
            - {name: certs, mountPath: /etc/thermocline-certs}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
        - name: tmp
          emptyDir: {}
        - name: settings
          configMap: {name: {{ include "thermocline.name" . }}}
        {{- with .Values.certsSecret }}
        - name: certs
          secret: {secretName: {{ quote . }}, defaultMode: 288} # 0440: a key that all can read is refused
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.volume.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.volume.gibibytes }}Gi}
