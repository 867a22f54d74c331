# An agent that registers the containers of this project, and containers that find each other through it.
services:
  rutter:
    image: rutter
    command: -server -bootstrap -node=n1
    environment:
      CONSUL_LOCAL_CONFIG: '{"source": {"docker": {"local": {}}}}'
    volumes:
      - data:/consul/data
      - /var/run/docker.sock:/var/run/docker.sock
    ports:
      - 127.0.0.1:8500:8500
      - 127.0.0.1:8600:53/udp
    networks:
      default:
        ipv4_address: 172.30.53.2

  web:
    image: busybox
    command: sh -c 'mkdir -p /www && hostname > /www/index.html && exec httpd -f -h /www'
    init: true
    expose:
      - "80"
    labels:
      SERVICE_NAME: web
      SERVICE_CHECK_HTTP: /
      SERVICE_CHECK_INTERVAL: 2s

  client:
    image: busybox
    command: sh -c 'while sleep 1; do timeout 2 wget -q -O - http://web.service.consul/; done'
    init: true
    dns: 172.30.53.2

networks:
  default:
    ipam:
      config:
        # Docker assigns addresses from the upper half only, so the agent's address stays free.
        - subnet: 172.30.53.0/24
          ip_range: 172.30.53.128/25
          gateway: 172.30.53.1

volumes:
  data:
