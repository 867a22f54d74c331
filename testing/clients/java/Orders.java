// A web application of Spring Boot that knows nothing of rutter. The guide to applications runs it under `rutter run`.

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

@EnableAutoConfiguration
@RestController
public class Orders {
  @GetMapping("/")
  public String greet() {
    return "Hello from orders";
  }

  public static void main(String[] arguments) {
    // The libraries are shared with Settings.java, which uses Spring Cloud Consul.
    System.setProperty("spring.cloud.consul.enabled", "false");
    SpringApplication.run(Orders.class, arguments);
  }
}
