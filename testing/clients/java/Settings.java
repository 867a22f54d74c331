import java.util.Set;
import java.util.TreeSet;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.context.event.ApplicationReadyEvent;
import org.springframework.cloud.client.discovery.DiscoveryClient;
import org.springframework.cloud.client.loadbalancer.LoadBalancerClient;
import org.springframework.cloud.context.environment.EnvironmentChangeEvent;
import org.springframework.context.event.EventListener;
import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** A Spring Boot application that takes its properties from rutter, and looks up the service `stock` there. */
@EnableAutoConfiguration
@RestController
public class Settings {
    private final Environment environment;
    private final DiscoveryClient discovery;
    private final LoadBalancerClient balancer;

    Settings(Environment environment, DiscoveryClient discovery, LoadBalancerClient balancer) {
        this.environment = environment;
        this.discovery = discovery;
        this.balancer = balancer;
    }

    /** Prints the property `greeting` when the application has started, and whenever a property has changed. */
    @EventListener({ApplicationReadyEvent.class, EnvironmentChangeEvent.class})
    public void print() {
        System.out.println("greeting is " + environment.getProperty("greeting"));
    }

    /** The ports that a lookup finds now, and the ports that the load balancer chooses from its cache. */
    @GetMapping("/stock")
    public String stock() {
        Set<Integer> found = new TreeSet<>();
        discovery.getInstances("stock").forEach(instance -> found.add(instance.getPort()));

        Set<Integer> chosen = new TreeSet<>();
        for (int request = 0; request < 4; request++) {
            chosen.add(balancer.choose("stock").getPort());
        }
        return "found " + found + ", chosen " + chosen;
    }

    public static void main(String[] arguments) {
        SpringApplication.run(Settings.class, arguments);
    }
}
