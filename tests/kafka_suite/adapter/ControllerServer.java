package kafka.server;

import kafka.network.SocketServer;
import org.apache.kafka.controller.Controller;

/** Takes the place of Kafka's class. */
public record ControllerServer(Controller controller, SocketServer socketServer) {}
