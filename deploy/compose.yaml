# A three-node cluster with Prometheus, its alerting rules and a Grafana dashboard:
#
#   docker load < warren-VERSION-amd64.image.tar
#   echo "WARREN_SECRET=$(openssl rand -hex 24)" > .env
#   docker compose up
#
# AMQP is on ports 5672, 5673 and 5674, the web UI on 15672, Grafana on 3000 and Prometheus on
# 9090. All ports are bound to localhost. The data is kept in volumes. For MQTT, add
# WARREN_MQTT_LISTEN: "1883" to the environment, and "127.0.0.1:1883:1883" to a node's ports.
name: warren

x-node: &node
  image: warren:${WARREN_VERSION:-latest}
  restart: always
  stop_grace_period: 90s
  environment:
    WARREN_JOIN: warren1:25672,warren2:25672,warren3:25672
    WARREN_BOOTSTRAP_EXPECT: "3"
    WARREN_SECRET: ${WARREN_SECRET:?put a secret of 16 characters or more into .env}
    RABBITMQ_DEFAULT_USER: ${RABBITMQ_DEFAULT_USER:-guest}
    RABBITMQ_DEFAULT_PASS: ${RABBITMQ_DEFAULT_PASS:-guest}

services:
  warren1:
    <<: *node
    hostname: warren1
    ports: ["127.0.0.1:5672:5672", "127.0.0.1:15672:15672"]
    volumes: ["warren1:/var/lib/warren"]
  warren2:
    <<: *node
    hostname: warren2
    ports: ["127.0.0.1:5673:5672", "127.0.0.1:15673:15672"]
    volumes: ["warren2:/var/lib/warren"]
  warren3:
    <<: *node
    hostname: warren3
    ports: ["127.0.0.1:5674:5672", "127.0.0.1:15674:15672"]
    volumes: ["warren3:/var/lib/warren"]
  prometheus:
    image: prom/prometheus:v3.17.1
    restart: always
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./prometheus/warren.rules.yml:/etc/prometheus/warren.rules.yml:ro
      - prometheus:/prometheus
  grafana:
    image: grafana/grafana:13.3.1
    restart: always
    ports: ["127.0.0.1:3000:3000"]
    environment: {GF_AUTH_ANONYMOUS_ENABLED: "true", GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/warren.json}
    volumes:
      - ./grafana/datasources.yml:/etc/grafana/provisioning/datasources/warren.yml:ro
      - ./grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/warren.yml:ro
      - ./grafana/warren.json:/var/lib/grafana/dashboards/warren.json:ro

volumes:
  warren1:
  warren2:
  warren3:
  prometheus:
